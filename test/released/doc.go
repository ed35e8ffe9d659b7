// Package released tests the working tree for compatibility with earlier
// releases: exported API, behavior, stored data, command-line flags, JSON output,
// HTTP routes, metrics, and mutual exclusion between versions.
package released
