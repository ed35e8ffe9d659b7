package main

const usage = `orders is an example order service that uses every layer of quorumlock.

  orders [-db DSN] [-listen 127.0.0.1:8080]
      Run everything locally: a database, Redis nodes, a payment provider, three
      instances and a load balancer. Without -db or DATABASE_URL, start an
      installed PostgreSQL, or one in Docker.
  orders drill [NAME...] [-db DSN] [-without LAYER,LAYER] [-json FILE]
      Run failure drills in temporary schemas, and exit with status 1 if any
      fails. With no NAME, run all except rate.
        crash       kill an instance after each step of an order
        redis-down  stop the lock nodes, the idempotency store or both
        killed-holder, late-write, lost-release, memory-lock
                    lock failures
        hundred, other-quantity, record-lost, scenario, double-click
                    duplicate requests
        bad-input, halt, payments, asked-once, unanswered
                    invalid input, invariant checks, payments and lost replies
        layers      count incorrect results with layers disabled:
                    guard, key, lock, fence, constraint, ids
        rate        benchmark 10,000 orders from 64 clients
  orders serve FLAGS
      Run one instance, as in production.
        -db DSN             PostgreSQL database (default $DATABASE_URL)
        -locks URL,URL,URL  independent Redis masters for locks; a
                            redis+sentinel:// or redis+cluster:// URL is one node,
                            or three with the Cluster option shards=3
        -strict             reject lock nodes older than Redis 6.2.7
        -records URL        one Redis server for idempotency records, or
                            "postgres"
        -partner URL        payment provider
        -partner-ids=false  the provider does not deduplicate payments by ID
        -redis-down POLICY  if Redis is unavailable, "database" (default) relies
                            on the constraints, and "refuse" responds with 503
        -listen ADDR        listen address (default 127.0.0.1:8081)
        -lock-ttl DURATION  TTL of product locks (default 3s)
        -lease DURATION     lease on records, payments and events (default 15s)
        -name NAME          instance name in logs
  orders page [-o explain.html]
      Write the demo page as one HTML file that works offline. Requires the Go
      toolchain and must run inside this repository.
  orders check | settle o1001 paid TRANSACTION | settle o1001 cancelled | resume 42
      Check the invariants, resolve an UNCLEAR order, or resume sales of a halted
      product. Requires -db or DATABASE_URL.
  orders version
      Print the version.
`
