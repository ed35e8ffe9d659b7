package respfake

import "testing"

func TestProvisionSkipsOnlyFirstQuarantine(t *testing.T) {
	const quarantined, clean = "1 5000 run - 32000 3", "1 5000 run - 0 3"
	for name, c := range map[string]struct {
		lose func(*testing.T, *Server)
		key  string
	}{
		"deleted": {func(t *testing.T, s *Server) { connect(t, s).want(t, "DEL m", ":1") }, "m"},
		"flush":   {func(t *testing.T, s *Server) { connect(t, s).want(t, "FLUSHALL", "+OK") }, "other"},
		"restart": {func(_ *testing.T, s *Server) { s.Restart(false) }, "other"},
		"off":     {func(_ *testing.T, s *Server) { s.Provision(false) }, "other"},
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, Options{}, func(t *testing.T, s *Server) {
				write := func(key, stored string) {
					t.Helper()
					got := connect(t, s).askArgs(t, "EVAL", markerHeading, "1", key, "", quarantined, "5000")
					if want := `*[$"` + stored + `" :5000]`; got != want {
						t.Errorf("write %s: got %s, want %s", key, got, want)
					}
				}
				s.Provision(true)
				write("m", clean)
				c.lose(t, s)
				write(c.key, quarantined)
			})
		})
	}
}
