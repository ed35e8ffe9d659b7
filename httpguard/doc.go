// Package httpguard provides HTTP middleware that prevents duplicate requests
// from taking effect twice.
//
// [Idempotent] executes a request with an Idempotency-Key header once, and
// replays the response to retries. With a guard from
// [github.com/quorumlock/quorumlock/idempotency/pgstore.NewTxGuard], the
// handler's writes and its response commit in one PostgreSQL transaction:
//
//	func ordersHandler(ctx context.Context, db *sql.DB, user func(*http.Request) string) (http.Handler, error) {
//		guard, err := pgstore.NewTxGuard(ctx, db, pgstore.TxConfig{})
//		if err != nil {
//			return nil, err
//		}
//		once, err := httpguard.Idempotent(guard, httpguard.IdempotentConfig{Principal: user, Required: true, Wait: 10 * time.Second})
//		if err != nil {
//			return nil, err
//		}
//		return once(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
//			_, err := pgstore.Tx(r.Context()).ExecContext(r.Context(), "INSERT INTO purchase (customer) VALUES ($1)", user(r))
//			if err != nil {
//				log.Print(err)
//				http.Error(w, "try again", http.StatusInternalServerError) // rolls back
//				return
//			}
//			w.WriteHeader(http.StatusCreated)
//		})), nil
//	}
//
// A status below 400 commits the writes, and any other status undoes them. After
// a 5xx, a retry runs the handler again. Most 4xx responses are replayed; see
// [EffectOf]. Use one guard for all routes, because two on one pool can deadlock.
//
// For HTML forms, which send no key, replace Required with
// [IdempotentConfig.KeylessWindow]. Do not do so on a route that sets a cookie, or
// whose requests are repeated on purpose.
//
// The commit happens after the handler returns. In the handler, take locks with
// pgstore.Hold instead of Locker.Do, and publish events through
// pgstore.AfterCommit or an outbox. Package
// [github.com/quorumlock/quorumlock/idempotency/pgstore] has an example.
//
// A guard keeps a record for each key and principal (authenticated caller). The record holds the
// response and the request's fingerprint, a digest that detects reuse of the key for a different
// request. Bodies are normalized first, so that equivalent ones match. Older versions stored legacy
// fingerprints of some raw bodies, which still match. A keyless request has no idempotency key.
//
// # Routers and other middleware
//
// The middleware has the type func(http.Handler) http.Handler, and works with
// net/http and compatible routers. It needs the caller's identity, so
// authentication and authorization must run first. [Idempotent] lists the other
// middleware that must do so. For Echo and Gin, use the adapters in this project's
// examples/routers.
//
// # Without a transaction
//
// If the handler's effects are not in one PostgreSQL database, give Idempotent a
// guard from [idempotency.New]. It detects duplicates for as long as its store
// retains the record, and reconciles an interrupted request before executing it
// again.
//
// [SubmitOnce] is for services that have only a lock. It rejects duplicates with
// status 429 while the handler runs, and for at least a second. If both
// middlewares wrap one handler, put Idempotent outside. It then guards POST and
// PATCH requests that have a key, and SubmitOnce guards the rest.
//
// Neither replaces a unique constraint in the database, which still applies if
// the store loses records, or a fencing token, which lets the database reject
// stale writes from a paused process.
//
// # Error responses
//
// The middleware's own responses, called problems, are RFC 9457 problem details
// (application/problem+json). The "type" member links to a heading in
// docs/http.md, or in the page at the configured DocsURL. The "detail" member
// states whether to retry, and the Retry-After header states when. With
// [Accepted], 202 responses have the same members but use the media type
// application/json. A browser's navigation (Sec-Fetch-Mode: navigate) gets the
// title and detail as plain text instead.
package httpguard
