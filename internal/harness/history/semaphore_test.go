package history

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// slot returns a hold on a slot of its own in the semaphore "s".
func slot(holder, slots int, from, to time.Duration) Hold {
	h := hold(holder, fmt.Sprint("s:slot:", holder), from, to)
	h.Semaphore, h.Slots = "s", slots
	return h
}

func TestSemaphoreOverflowsAreFound(t *testing.T) {
	other := slot(9, 1, 1*ms, 9*ms)
	other.Semaphore = "t"
	for _, test := range []struct {
		name  string
		holds []Hold
		want  []int // holders that exceed the limit
	}{
		{"full", []Hold{slot(1, 2, 1*ms, 9*ms), slot(2, 2, 2*ms, 9*ms)}, nil},
		{"one too many", []Hold{slot(1, 2, 1*ms, 9*ms), slot(2, 2, 2*ms, 9*ms), slot(3, 2, 3*ms, 4*ms)}, []int{3}},
		{"at the instant of release", []Hold{slot(1, 2, 1*ms, 9*ms), slot(2, 2, 2*ms, 3*ms), slot(3, 2, 3*ms, 4*ms)}, nil},
		{"by one nanosecond", []Hold{slot(1, 2, 1*ms, 9*ms), slot(2, 2, 2*ms, 3*ms+1), slot(3, 2, 3*ms, 4*ms)}, []int{3}},
		{"after a short hold", []Hold{
			slot(1, 2, 1*ms, 9*ms), slot(2, 2, 2*ms, 3*ms), slot(3, 2, 4*ms, 9*ms), slot(4, 2, 5*ms, 6*ms),
		}, []int{4}},
		{"within a tick of the clock", []Hold{slot(1, 2, 1*ms, 9*ms), slot(2, 2, 2*ms, 2*ms), slot(2, 2, 2*ms, 3*ms)}, nil},
		{"largest limit applies", []Hold{slot(1, 2, 1*ms, 9*ms), slot(2, 1, 2*ms, 9*ms)}, nil},
		{"separate semaphores", []Hold{slot(1, 1, 1*ms, 9*ms), other}, nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			v := Run{Holds: test.holds}.Judge()
			var got []int
			for _, o := range v.Overflows {
				got = append(got, o.Hold.Holder)
			}
			if !slices.Equal(got, test.want) || v.Clean() != (got == nil) || len(v.Faults()) != len(got) {
				t.Errorf("got overflows by %v, want %v; faults: %q", got, test.want, v.Faults())
			}
			if v := (Run{Holds: test.holds, TimingBroken: true}).Judge(); !v.Clean() || v.Faults() != nil {
				t.Errorf("with TimingBroken: %q", v.Faults())
			}
		})
	}
}

func TestSemaphoreSweepAgreesWithCounting(t *testing.T) {
	overflows := 0
	for seed := range uint64(3000) {
		r := rand.New(rand.NewPCG(seed, 2))
		limit := 1 + r.IntN(4)
		var holds []Hold
		for i := range r.IntN(14) {
			from := time.Duration(3 + r.IntN(15))
			h := slot(i, limit, from, from+time.Duration(r.IntN(9)))
			h.Until = from + time.Duration(r.IntN(12)-2)
			holds = append(holds, h)
		}
		want := 0
		for i, h := range holds {
			others := 0
			for j, o := range holds {
				o.Key = h.Key
				if began(h, i, o, j) {
					others++
				}
			}
			if others >= limit && !h.empty() {
				want++
			}
		}
		if got := len(Run{Holds: holds}.Judge().Overflows); got != want {
			t.Errorf("seed %d: %d overflows, want %d, in\n%v", seed, got, want, holds)
		}
		overflows += want
	}
	if overflows == 0 {
		t.Error("no history had an overflow")
	}
}

func TestReadersAndSlotsSurviveRecording(t *testing.T) {
	holds := []Hold{reader(1, 2*ms, 3*ms), slot(2, 3, 2*ms, 3*ms)}
	var file bytes.Buffer
	for i := range holds {
		holds[i].Called = ms
		events := holds[i].Events(1)
		if holds[i].Slots > 0 {
			events[0].Key = holds[i].Semaphore // the caller does not know its slot yet
		}
		for _, e := range events {
			if err := Write(&file, e); err != nil {
				t.Fatal(err)
			}
		}
	}
	// A file from before these fields existed describes exclusive holds.
	file.WriteString(`{"at_ns":1,"client":3,"lease":1,"op":"acquire","key":"k"}
{"at_ns":2,"client":3,"lease":1,"op":"acquire","outcome":"ok","key":"k","until_ns":9}
`)
	holds = append(holds, Hold{Key: "k", Holder: 3, Called: 1, Acquired: 2, Until: 9})
	events, err := Read(&file)
	if err != nil {
		t.Fatal(err)
	}
	if run, err := Recorded(events); err != nil || !slices.Equal(run.Holds, holds) {
		t.Errorf("got %+v, %v; want %+v", run.Holds, err, holds)
	}
}

func TestReadRejectsInvalidReadersAndSlots(t *testing.T) {
	for _, fields := range []string{
		`"shared":true`,
		`"outcome":"fail","semaphore":"s","slots":2`,
		`"outcome":"ok","until_ns":9,"semaphore":"s"`,
		`"outcome":"ok","until_ns":9,"slots":-1`,
	} {
		line := `{"at_ns":1,"client":3,"lease":1,"op":"acquire","key":"k",` + fields + "}\n"
		if _, err := Read(strings.NewReader(line)); err == nil {
			t.Errorf("Read accepted %s", line)
		}
	}
}
