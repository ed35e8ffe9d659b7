package cli

import "golang.org/x/sync/errgroup"

// FanOut calls do(0) through do(n-1) concurrently and waits for all calls; a failure
// does not cancel the others. It returns nil if all succeed, and otherwise the result
// of each call by index, so that a command can report every node that failed.
func FanOut(n int, do func(i int) error) []error {
	errs := make([]error, n)
	var group errgroup.Group
	for i := range n {
		group.Go(func() error {
			errs[i] = do(i)
			return errs[i]
		})
	}
	if group.Wait() != nil {
		return errs
	}
	return nil
}
