package pgstore

import (
	"os"
	"path/filepath"
	"testing"
)

// SQL comments are sent to the server, which rejects a statement containing any
// character that the database encoding cannot represent.
func TestStatementsAreASCII(t *testing.T) {
	names, err := filepath.Glob("*.sql")
	if err != nil || len(names) == 0 {
		t.Fatalf("%d files, %v", len(names), err)
	}
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for i, b := range text {
			if b >= 0x80 {
				t.Errorf("%s: byte %d is not ASCII", name, i)
				break
			}
		}
	}
}
