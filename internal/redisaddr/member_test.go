package redisaddr

import "testing"

func TestResolveMember(t *testing.T) {
	for _, test := range []struct{ addr, replied, want string }{
		{"10.0.0.2:6380", "10.0.0.1:6379", "10.0.0.2:6380"},
		{":6380", "seed:6379", "seed:6380"},
		{":6380", "[fd00::1]:6379", "[fd00::1]:6380"},
		{"fd00::2:6380", "seed:6379", "[fd00::2]:6380"},
		{"[fd00::2]:6380", "seed:6379", "[fd00::2]:6380"},
	} {
		if got := ResolveMember(test.addr, test.replied); got != test.want {
			t.Errorf("ResolveMember(%q, %q) = %q, want %q", test.addr, test.replied, got, test.want)
		}
	}
}
