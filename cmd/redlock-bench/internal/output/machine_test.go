package output

import (
	"runtime/debug"
	"testing"
)

func TestCommitOfReadsBuildInfo(t *testing.T) {
	for _, test := range []struct {
		version, revision, modified, want string
	}{
		{"(devel)", "", "", ""},
		{"(devel)", "abc", "false", "abc"},
		{"v0.1.0", "abc", "true", "abc, with changes"},
		{"v0.0.0-20261221151911-3989cdc9e824", "", "", "3989cdc9e824"},
		{"v0.1.1-0.20261221151911-3989cdc9e824+dirty", "", "", "3989cdc9e824"},
		{"v0.1.0", "", "", ""},
	} {
		info := &debug.BuildInfo{Main: debug.Module{Version: test.version}}
		if test.revision != "" {
			info.Settings = []debug.BuildSetting{{Key: "vcs.revision", Value: test.revision}, {Key: "vcs.modified", Value: test.modified}}
		}
		if got := commitOf(info); got != test.want {
			t.Errorf("%+v: %q", test, got)
		}
	}
}
