// Command edited prints the arguments with which go test runs the tests that were added or edited
// since a commit, including in uncommitted files. It prints one on each line: the packages, and
// then -run. If there is no such test, it prints nothing.
//
//	go run ./test/tools/edited main
package main

import (
	"context"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/test/tools/selection"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: edited COMMIT")
	}
	change, err := selection.ChangeSince(context.Background(), os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	tests, err := change.EditedTests(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	var names []string
	for _, dir := range slices.Sorted(maps.Keys(tests)) {
		fmt.Println(dir)
		names = append(names, tests[dir]...)
	}
	if len(names) > 0 {
		fmt.Printf("-run=^(%s)$\n", strings.Join(names, "|"))
	}
}
