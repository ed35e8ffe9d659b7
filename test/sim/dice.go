package sim

import "time"

// dice is a splittable pseudorandom generator. Each purpose has an independent
// stream, so removing a fault from a plan does not change unrelated random
// choices.
type dice uint64

// on returns the independent stream identified by labels.
func (d dice) on(labels ...uint64) dice {
	for _, l := range labels {
		d = dice(mix(uint64(d) ^ mix(l+golden)))
	}
	return d
}

const golden = 0x9e3779b97f4a7c15

// mix applies the splitmix64 finalizer. Each bit of x affects every bit of the
// result.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

func (d *dice) next() uint64 {
	*d += golden
	return mix(uint64(*d))
}

// below returns a random integer in [0, n).
func (d *dice) below(n int) int { return int(d.next() % uint64(n)) }

// share returns a random number in [0, 1).
func (d *dice) share() float64 { return float64(d.next()>>11) / (1 << 53) }

// chance returns true with probability p.
func (d *dice) chance(p float64) bool { return p > 0 && d.share() < p }

// between returns a uniformly random duration in [lo, hi). Nanosecond
// resolution makes ties unlikely.
func (d *dice) between(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(d.share()*float64(hi-lo))
}

// about returns a random duration in [lo, hi). It picks the order of magnitude
// first, so that short durations are also common.
func (d *dice) about(lo, hi time.Duration) time.Duration {
	for hi > 2*lo && d.chance(0.6) {
		hi /= 2
	}
	return d.between(lo, hi)
}

// pick returns a random element of choices.
func pick[T any](d *dice, choices ...T) T { return choices[d.below(len(choices))] }
