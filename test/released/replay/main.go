// Command replay repeats an operation on a transactional guard and on a guard with a store, and
// prints the responses. Tests build it against earlier releases.
//
//	replay DSN OPERATION PRINCIPAL KEY FINGERPRINT
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/quorumlock/quorumlock/fingerprint"
	"github.com/quorumlock/quorumlock/idempotency"
	"github.com/quorumlock/quorumlock/idempotency/pgstore"
)

func main() {
	ctx := context.Background()
	db, err := sql.Open("pgx", os.Args[1])
	must(err)
	transactional, err := pgstore.NewTxGuard(ctx, db, pgstore.TxConfig{})
	must(err)
	store, err := pgstore.New(db, pgstore.Config{})
	must(err)
	leased, err := idempotency.New(store, idempotency.Config{Lease: time.Minute, StoreTimeout: 30 * time.Second})
	must(err)
	request := idempotency.Request{
		Key:         idempotency.Key{Operation: os.Args[2], Principal: os.Args[3], Value: os.Args[4]},
		Fingerprint: fingerprint.Print(os.Args[5]),
	}
	for _, guard := range []*idempotency.Guard{transactional, leased} {
		result, _, err := guard.Do(ctx, request, func(context.Context, *idempotency.Execution) (idempotency.Result, error) {
			return idempotency.Result{}, errors.New("the operation ran again")
		})
		must(err)
		fmt.Printf("%s\n", result.Response)
	}
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
