package run

import (
	"io"
	"reflect"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

func TestTimelineShowsEachQuarantineOnce(t *testing.T) {
	epoch := time.Now()
	event := func(locker int, node string, cause redlock.QuarantineCause, atS time.Duration) quarantineEvent {
		return quarantineEvent{redlock.QuarantineEvent{Node: node, Cause: cause, For: 4 * time.Second}, locker, epoch.Add(atS * time.Second)}
	}
	tl := timeline{out: io.Discard, epoch: epoch, feed: &quarantineFeed{names: []string{"a", "b"}, events: []quarantineEvent{
		event(0, "a", "restart", -5), event(0, "b", "restart", -1),
		event(0, "a", "data_loss", 1), event(1, "a", "data_loss", 2), event(1, "a", "data_loss", 3), event(0, "a", "restart", 4),
	}}}
	tl.recordQuarantines()
	want := []reportQuarantine{
		{"n2", "restart", 0, 3, []int{0}}, {"n1", "data_loss", 1, 6, []int{0, 1}}, {"n1", "data_loss", 3, 7, []int{1}}, {"n1", "restart", 4, 8, []int{0}},
	}
	if !reflect.DeepEqual(tl.quarantines, want) {
		t.Errorf("got %+v, want %+v", tl.quarantines, want)
	}
}
