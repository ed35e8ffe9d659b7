package clock

import (
	"fmt"
	"time"
)

// Drift bounds the disagreement between a node's clock, which expires a lock's
// key, and the client's clock, which tracks the lease's validity. The zero
// value selects the defaults.
//
// If the node's clock runs fast by a fraction ρn and the client's runs slow by
// ρc, the client can be behind by TTL·(ρc+ρn)/(1+ρn) when the key expires, plus
// the granularity of both timers. Rate must cover ρc+ρn, and Slack must cover
// the granularity.
//
// The default Rate of 1%, or 10,000 parts per million (ppm), easily covers
// crystal oscillators (about ±100 ppm) and clocks slewed at 500 ppm. It does
// not cover chronyd correcting a large offset at its default maxslewrate of
// 83,333 ppm (8.3%). That matters because Redis expires keys by the wall clock,
// which chronyd slews. Set "maxslewrate 500" on lock nodes, or use a Rate of at
// least 0.17 to cover a node and a client slewing in opposite directions.
//
// No Rate covers a step of a node's wall clock: stepping it forward by one
// second expires every key on that node one second early. By default, ntpd
// steps the clock whenever it is off by more than 128 ms, and systemd-timesyncd
// whenever it is off by more than 400 ms. On lock nodes, run chronyd so that it
// steps only at boot ("makestep 1.0 3"), or ntpd with "tinker step 0". Do not
// use systemd-timesyncd.
type Drift struct {
	Rate  float64       // maximum drift as a fraction of elapsed time; 0 means 0.01
	Slack time.Duration // fixed allowance for timer granularity; 0 means 2 ms
}

// Over returns the maximum drift that can accumulate during span, which is
// span*Rate + Slack. The result never decreases as span grows.
func (d Drift) Over(span time.Duration) time.Duration {
	d = d.withDefaults()
	return time.Duration(float64(span)*d.Rate) + d.Slack
}

// Validate returns an error if a field of d is out of range. The message starts
// with the field's name and gives its valid range.
func (d Drift) Validate() error {
	d = d.withDefaults()
	if !(d.Rate > 0 && d.Rate < 1) {
		return fmt.Errorf("Drift.Rate is %v: want a fraction above 0 and below 1, such as 0.01", d.Rate)
	}
	if d.Slack < 0 {
		return fmt.Errorf("Drift.Slack is %v: want a positive duration, such as 2ms", d.Slack)
	}
	return nil
}

func (d Drift) withDefaults() Drift {
	if d.Rate == 0 {
		d.Rate = 0.01
	}
	if d.Slack == 0 {
		d.Slack = 2 * time.Millisecond
	}
	return d
}
