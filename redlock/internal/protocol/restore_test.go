package protocol

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum"
)

func TestPlacementRestores(t *testing.T) {
	statuses := map[rune]KeyStatus{'-': Silent, 'K': Kept, 'G': Gained, 'M': Missing, 'V': Vanished}
	for name, test := range map[string]struct {
		extensions string // the key statuses of each extension, one letter per node
		want       string // the nodes that the last one restores
	}{
		"quorum and a vanished key":     {"KKV", "..x"},
		"no quorum":                     {"K-M", "..x"},
		"two of five":                   {"K--MM", "...xx"},
		"refused":                       {"KMM", "..."},
		"no grant":                      {"--M", "..."},
		"only a restored node grants":   {"K-M M-K", "..."},
		"deleted":                       {"K-V", "..."},
		"deleted after a restore":       {"K-M K-V", "..."},
		"deleted on another node":       {"KKV-M", "....."},
		"deletion seen earlier":         {"KKV-- KK--M", "....."},
		"loss explained later":          {"KKV-- KKM-M", "..x.x"},
		"expired outside the anchor":    {"KK- K-V", "..x"},
		"quorum needs a pending node":   {"KGV", "..."},
		"pending node is not in a core": {"KKG M-K", "..."},
		"new anchor":                    {"K-V KKV", "..x"},
	} {
		extensions := strings.Fields(test.extensions)
		p := Placement{Nodes: make([]NodeHistory, len(test.want))}
		var got []byte
		for _, letters := range extensions {
			var found []KeyStatus
			var votes quorum.Tally
			for _, letter := range letters {
				found = append(found, statuses[letter])
				switch letter {
				case '-':
					votes.Unknown++
				case 'K', 'G':
					votes.Granted++
				default:
					votes.Denied++
				}
			}
			number := p.Begin()
			p.Record(number, found)
			got = []byte(strings.Repeat(".", len(found)))
			for i := range found {
				if p.MayRestore(number, found, votes, i) {
					p.Restore(i)
					got[i] = 'x'
					if p.MayRestore(number, found, votes, i) {
						t.Errorf("%s: one reply restores node %d twice", name, i)
					}
				}
			}
		}
		if string(got) != test.want {
			t.Errorf("%s: restored %s, want %s", name, got, test.want)
		}
	}
}

func TestPlacementRepeatsRestoreOnlyUntilNextExtension(t *testing.T) {
	p := Placement{Nodes: make([]NodeHistory, 3)}
	first := p.Begin()
	if p.MayRetryRestore(first, 2) {
		t.Error("a restore that was never sent may be repeated")
	}
	p.Restore(2)
	if !p.MayRetryRestore(first, 2) {
		t.Error("a restore may not be repeated")
	}
	if second := p.Begin(); p.MayRetryRestore(first, 2) || p.MayRetryRestore(second, 2) {
		t.Error("a restore may be repeated after the next extension has started")
	}
}

// Overlapping extensions can reach a node in either order.
func TestPlacementKeepsKeyDeletedBetweenReorderedExtensions(t *testing.T) {
	p := Placement{Nodes: make([]NodeHistory, 3)}
	first, second := p.Begin(), p.Begin()
	p.Record(second, []KeyStatus{Kept, Kept, Silent})
	found := []KeyStatus{Kept, Vanished, Silent}
	p.Record(first, found)
	if p.MayRestore(first, found, quorum.Tally{Granted: 1, Denied: 1, Unknown: 1}, 1) {
		t.Error("a deleted key was restored on a node of the anchor")
	}
}
