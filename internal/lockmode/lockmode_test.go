package lockmode

import "testing"

func TestSettingsSelectMode(t *testing.T) {
	for _, test := range []struct {
		strict, bestEffort bool
		want               Mode
		failover, reserved bool
	}{
		{want: RestartOnly},
		{strict: true, want: Strict, failover: true, reserved: true},
		{bestEffort: true, want: BestEffort, failover: true, reserved: true},
		{strict: true, bestEffort: true, want: Strict, failover: true, reserved: true},
	} {
		m := Of(test.strict, test.bestEffort)
		if m != test.want || m.AllowsFailover() != test.failover || m.ReservesMarker() != test.reserved {
			t.Errorf("got mode %d, failover %t, reserved %t; want %+v", m, m.AllowsFailover(), m.ReservesMarker(), test)
		}
	}
}
