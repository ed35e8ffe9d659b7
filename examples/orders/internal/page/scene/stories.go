package scene

// A Story is a preset scenario.
type Story struct {
	Title    string   // button label
	Settings Settings // scenario to simulate
	Comes    Kind     // expected outcome
}

// Stories returns the presets shown above the timeline, in reading order.
func Stories() []Story {
	with := func(change func(s *Settings)) Settings {
		s := Default()
		change(&s)
		return s
	}
	return []Story{
		{"Long pause", Default(), Refused},
		{"Short pause", with(func(s *Settings) { s.Work, s.Pause, s.PauseFor, s.Comes = 2, 1, 0.3, 1.5 }), Alone},
		{"Slow work", with(func(s *Settings) { s.Work, s.PauseFor = 5, 0 }), Refused},
		{"Renewal helps", with(func(s *Settings) { s.Work, s.PauseFor, s.Renew = 5, 0, true }), Alone},
		{"Renewal does not help", with(func(s *Settings) { s.PauseFor, s.Comes, s.Renew = 4, 5.5, true }), Refused},
		{"Check before writing", with(func(s *Settings) { s.Asks = true }), Told},
		{"Pause after the check", with(func(s *Settings) { s.Pause, s.Asks = 2.4, true }), Refused},
		{"Fencing on writes only", with(func(s *Settings) { s.Database = Writes }), Lost},
		{"No fencing", with(func(s *Settings) { s.Database = Ignores }), Lost},
		{"Two nodes lose data", with(func(s *Settings) {
			s.PauseFor, s.Comes = 0, 1.5
			s.Down = []Down{{2, 0.5, 1}, {3, 0.5, 1}}
		}), Alone},
	}
}
