package cli

import (
	"io"
	"slices"
	"testing"
)

func TestFanOutReturnsEveryError(t *testing.T) {
	want := []error{io.EOF, nil, io.ErrClosedPipe}
	if got := FanOut(len(want), func(i int) error { return want[i] }); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
