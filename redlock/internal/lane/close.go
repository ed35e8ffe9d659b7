package lane

// Close makes [Lane.Run] return once all calls and cleanup releases have
// finished. It does not wait.
func (l *Lane) Close() {
	l.mu.Lock()
	l.closing = true
	hangUp := l.hangUp
	l.mu.Unlock()
	if hangUp != nil && l.isDrained() {
		hangUp()
	}
	l.wakeUp()
}

// isDrained reports whether the lane is closing and has nothing left to do.
func (l *Lane) isDrained() bool {
	now := l.Clock.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropExpired(l.sinceStart(now))
	return l.closing && len(l.queue) == l.dead && len(l.cleanup) == 0 && l.underway == 0 && len(l.unanswered) == 0
}
