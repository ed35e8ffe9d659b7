//go:build race

package sim

// slower is the slowdown factor of the race detector. The detector also
// randomizes scheduling, so a seed that is reproducible under it does not
// depend on goroutine order.
const slower = 10
