// Package interop tests quorumlock with third-party libraries: the lock with
// redislock, redsync, gocron and miniredis, httpguard with compression middleware,
// and fingerprint against an implementation of RFC 8785. The two canonical forms
// differ only in numbers that a float64 cannot represent exactly.
package interop
