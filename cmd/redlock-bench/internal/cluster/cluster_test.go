package cluster

import (
	"errors"
	"strings"
	"testing"
)

func TestCheckUsableRejectsExistingKeys(t *testing.T) {
	err := CheckUsable([]NodeState{{URL: "redis://a"}, {URL: "redis://b", Keys: []string{"redlock-bench:{1}:k"}}})
	if err == nil || !strings.Contains(err.Error(), `redis://b already has key "redlock-bench:{1}:k" under this run's prefix`) {
		t.Errorf("error %v", err)
	}
}

func TestRunNeedsAMajorityOfNodes(t *testing.T) {
	down := NodeState{URL: "redis://c", Err: errors.New("connection refused")}
	if err := CheckUsable([]NodeState{{}, {}, down}); err != nil {
		t.Errorf("two of three: %v", err)
	}
	err := CheckUsable([]NodeState{{}, down, down})
	if err == nil || !strings.Contains(err.Error(), "1 of 3 nodes reachable, need 2\nredis://c: connection refused") {
		t.Errorf("one of three: %v", err)
	}
}
