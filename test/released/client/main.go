// Command client repeatedly acquires a lock and, while holding it, creates and
// removes a directory. Creation fails if another process is in the critical
// section. Tests build the command against both the current and a released
// version of the library.
//
//	client DIRECTORY NAME FENCED ROUNDS URL...
//
// If the environment has STRICT=true, it sets Config.Strict in versions that have it.
package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := compete(ctx, os.Args[1], os.Args[2], os.Args[3] == "true", os.Args[4], os.Args[5:]); err != nil {
		fmt.Fprintln(os.Stderr, os.Args[2]+":", err)
		os.Exit(1)
	}
}

func compete(ctx context.Context, dir, name string, fenced bool, rounds string, urls []string) error {
	n, err := strconv.Atoi(rounds)
	if err != nil {
		return err
	}
	cfg := redlock.Config{TTL: 20 * time.Second, Fenced: fenced, DurableNodes: true}
	if own := reflect.ValueOf(&cfg).Elem().FieldByName("Name"); own.IsValid() { // the first release has no Config.Name
		own.SetString(name)
	}
	if strict := reflect.ValueOf(&cfg).Elem().FieldByName("Strict"); strict.IsValid() {
		strict.SetBool(os.Getenv("STRICT") == "true")
	}
	locker, err := redlock.Dial(urls, cfg)
	if err != nil {
		return err
	}
	defer locker.Close(ctx)
	log, err := os.OpenFile(filepath.Join(dir, "log"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	for range n {
		lease, err := locker.Acquire(ctx, "stock:42")
		if err != nil {
			return err
		}
		inside := filepath.Join(dir, "inside")
		if err := os.Mkdir(inside, 0o755); err != nil {
			return fmt.Errorf("another process is in the critical section: %w", err)
		}
		fmt.Fprintln(log, name, int64(lease.Fence()))
		time.Sleep(time.Millisecond) // let other processes contend for the lock
		if err := os.Remove(inside); err != nil {
			return err
		}
		if err := lease.Release(ctx); err != nil {
			return err
		}
		time.Sleep(time.Millisecond) // let another process acquire the lock
	}
	return nil
}
