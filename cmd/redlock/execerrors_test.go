package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestMessageShortensErrorOfEachNode(t *testing.T) {
	long := strings.Repeat(" word", 2000)
	text := message(&redlock.AttemptError{Key: "k", Votes: []redlock.Vote{
		{Node: "a", Vote: quorum.Unknown, Err: errors.New("ERR first" + long)},
		{Node: "b", Vote: quorum.Unknown, Err: errors.New("ERR second" + long)},
	}})
	if len(text) > 2000 || !strings.Contains(text, "ERR first") || !strings.Contains(text, "ERR second") {
		t.Errorf("got %d bytes: %.2000s", len(text), text)
	}
}
