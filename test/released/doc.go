// Package released tests the working tree for compatibility with earlier
// releases: exported API, behavior, stored data, command-line flags, exit statuses,
// JSON output, HTTP routes, metrics, and mutual exclusion between versions.
//
// The releases are listed in past/past.go. The tests require the full history
// (git fetch --unshallow), Redis, PostgreSQL, and a module proxy from which to
// run apidiff. They check the following:
//
//   - apidiff finds no incompatible change in the root, telemetry and bench
//     modules since the latest release.
//   - Released black-box tests and examples pass against the working tree, except
//     those of internal packages. This covers behavior and the library's metrics.
//     They are replayed for the first release of each format and for the latest
//     release. Exclusion and stored data are tested for every release.
//   - Released and current processes that compete for a lock exclude each other,
//     also if those that support Config.Strict set it. Since format 3, that
//     includes Config.Fair, readers and semaphores, and since format 4, shards.
//   - While the only server hangs or refuses connections, the error of each call
//     in the outage command matches every sentinel that it matched in a release.
//   - The marker key of Config.Strict keeps its name and format.
//   - The locks, handover tokens and idempotency records in testdata/stored
//     remain usable, and its markers, reader lists, queues, reservations,
//     semaphore slots, holds, job records and shards keep their effect.
//   - So do its records of the transactional guard and of requests without a key.
//     The transactional guard takes the same advisory lock as each release.
//   - Releases since format 5 replay a record that has the mark of format 6.
//     A stored mark still makes its replay wait for a standby.
//   - redlock still has the flags and JSON fields in testdata/redlock, and the
//     exit statuses and environment variables in redlock_test.go.
//   - redlock-bench still has the flags and JSON fields in testdata/bench, and the
//     exit statuses in bench_test.go.
//   - examples/orders still has the flags, routes and metrics in testdata/orders,
//     and the exit statuses in orders_test.go.
//
// To protect a flag, JSON field, route or metric before its release, list it in a
// directory "next" beside those of the program's releases.
//
// # Intentional changes
//
// If a released test expects behavior that you changed deliberately, add an entry
// for that release to corrections in corrections_test.go. An entry gives the file,
// the old text, its replacement and the reason. The old text must occur exactly
// once. Replace the one expectation instead of skipping the test. To run selected
// tests of one release:
//
//	go test ./test/released -run ReleasedTests/9c63929 -released.run TestDo
//
// A released test that is flaky needs a correction too, because its source cannot
// change.
//
// Released tests import internal packages by their old paths. If you move a package
// of internal/harness, update movedPackages in tests_test.go.
// The frozenPackages there come from the release, and need no entry.
//
// apidiff also reports some compatible changes, such as moving a type to another
// package and leaving an alias. Add the reported line and the reason to
// allowedAPIChanges in api_test.go.
//
// # Adding a release
//
// Follow these steps with the library at the released commit. NAME is the first
// seven digits of its hash. Never regenerate the fixtures of an earlier release.
//
//  1. Append the commit to Releases in past/past.go and clear allowedAPIChanges.
//  2. Record stored data with
//     "go run ./test/released/record test/released/testdata/stored/NAME".
//     If the release stores a new kind of data, first raise Format and add the
//     kind to record/kinds.go, with a test in kinds_test.go or, for a guard's
//     data, in checkout_test.go. Start the test's name with TestStored.
//  3. Build the bench and add its JSON fields to testdata/bench/fields with
//     "go test ./test/released -run Fields -bench.record PROGRAM".
//  4. Build redlock and add its JSON fields to testdata/redlock/fields with
//     "go test ./test/released -run RedlockIs -redlock.program PROGRAM -redlock.record".
//     Add new exit statuses and environment variables to redlock_test.go.
//  5. List new flags, routes and metrics in testdata/redlock/NAME,
//     testdata/bench/NAME and testdata/orders/NAME. Move those in the "next"
//     directories there, and delete the rest of those directories.
//  6. Copy the entries of corrections that also apply to the new release.
//  7. Unless the previous release was the first of its format, its tests are no
//     longer replayed, so delete its corrections. Compare its tests with those of
//     the new release, and add any case that would be lost to the working tree.
package released
