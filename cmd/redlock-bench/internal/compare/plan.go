package compare

import "fmt"

// A step is a planned measurement.
type step struct {
	scenario
	pool
	who        string // name of the library, or of redis-benchmark in the limit mode
	repetition int    // starts at 1
}

// title describes the step for a progress message.
func (s step) title() string {
	title := s.Title + ": " + titleOf(s.who)
	if s.Pool == poolLarger {
		title += fmt.Sprintf(", %d connections", s.PoolSize)
	}
	return title
}

// plan returns a step for each repetition, scenario, library and pool. The order
// of the libraries and of their pools rotates between repetitions.
func (s compareSettings) plan() (steps []step) {
	for rep := 1; rep <= s.reps; rep++ {
		for _, sc := range s.scenarios() {
			once := sc.Mode == modeAlive || sc.Mode == modeIdle // slow, and one run shows whether the client keeps up
			if once && rep > 1 {
				continue
			}
			for i := range sc.subjects {
				who := sc.subjects[(i+rep-1)%len(sc.subjects)]
				pools := s.pools(sc, who)
				for j := range pools {
					steps = append(steps, step{scenario: sc, pool: pools[(j+rep-1)%len(pools)], who: who, repetition: rep})
				}
			}
		}
	}
	return steps
}
