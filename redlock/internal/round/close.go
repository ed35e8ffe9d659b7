package round

// Close makes the lanes stop once they have sent their releases. It does not wait.
func (n *Nodes) Close() {
	for _, l := range n.lanes {
		l.Close()
	}
}

// Leftovers returns an error for each node that may still have keys. Call it after
// all calls of [Nodes.RunLane] have returned.
func (n *Nodes) Leftovers() (errs []error) {
	for _, l := range n.lanes {
		if err := l.Leftover(); err != nil {
			errs = append(errs, err)
		}
	}
	return errs
}
