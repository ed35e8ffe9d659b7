package spool

import (
	"cmp"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// filled returns a Spool with n records and chunks of 100.
func filled(t *testing.T, n int) *Spool[int] {
	s := New(100, cmp.Compare[int], nil)
	t.Cleanup(s.Close)
	for i := range n {
		s.Add(i)
	}
	return s
}

func TestSortedYieldsAllRecordsInOrder(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for _, n := range []int{0, 1, 100, 101, 100 + readAhead, 200, 1234} {
		s := filled(t, 0)
		var want []int
		for range 2 { // records may be added after sorting
			for _, record := range r.Perm(n) {
				s.Add(record)
				want = append(want, record)
			}
			slices.Sort(want)
			if got := slices.Collect(s.Sorted()); s.Err() != nil || !slices.Equal(got, want) {
				t.Fatalf("%d records: got %v, error %v", len(want), got, s.Err())
			}
		}
	}
}

func TestSpoolLeavesNoFile(t *testing.T) {
	dir := t.TempDir()
	t.Setenv(dirVariable, dir)
	s := filled(t, 101)
	if s.file.file == nil {
		t.Fatalf("no file was created: %v", s.Err())
	}
	if runtime.GOOS == "windows" {
		s.Close() // elsewhere, even the open file has no name
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) != 0 {
		t.Errorf("files %v, error %v", files, err)
	}
}

func TestSpoolNeedsNoDirectory(t *testing.T) {
	t.Setenv(dirVariable, filepath.Join(t.TempDir(), "missing"))
	s := filled(t, 100)
	if got := slices.Collect(s.Sorted()); len(got) != 100 || s.Err() != nil {
		t.Errorf("%d records, error %v", len(got), s.Err())
	}
	wantFallback(t, s, fs.ErrNotExist)
}

func TestFullDiskIsReported(t *testing.T) {
	full, err := os.OpenFile("/dev/full", os.O_RDWR, 0)
	if err != nil {
		t.Skip(err)
	}
	s := filled(t, 100)
	s.file.file = full
	wantFallback(t, s, syscall.ENOSPC)
}

func TestReadErrorIsReported(t *testing.T) {
	s := filled(t, 300)
	s.sortChunks()
	s.file.close()
	wantFailure(t, s, fs.ErrClosed)
}

// wantFallback adds to s, which holds one full chunk, and checks that no record is lost.
func wantFallback(t *testing.T, s *Spool[int], cause error) {
	t.Helper()
	var warnings []error
	s.file.warn = func(err error) { warnings = append(warnings, err) }
	want := slices.Clone(s.chunk)
	for i := range 250 {
		s.Add(-i)
		want = append(want, -i)
	}
	slices.Sort(want)
	if got := slices.Collect(s.Sorted()); s.Err() != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, error %v", got, s.Err())
	}
	if len(warnings) != 1 || !errors.Is(warnings[0], cause) {
		t.Errorf("warnings %v, want %v", warnings, cause)
	}
}

func wantFailure(t *testing.T, s *Spool[int], cause error) {
	t.Helper()
	if got := slices.Collect(s.Sorted()); len(got) != 0 || !errors.Is(s.Err(), cause) {
		t.Fatalf("got %d records and error %v, want none and %v", len(got), s.Err(), cause)
	}
	for _, want := range []string{os.TempDir(), dirVariable} {
		if !strings.Contains(s.Err().Error(), want) {
			t.Errorf("error %q does not name %s", s.Err(), want)
		}
	}
}
