package compare

import (
	"encoding/json"
	"strings"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
)

// figures holds the results of one measurement. Results that are unavailable or
// do not apply to the mode are omitted. The suffix of a JSON name gives its
// unit. "redlock-bench help json" documents the nested objects.
type figures struct {
	Seconds    float64 `json:"seconds"`               // length of the measured period
	Cycles     int64   `json:"cycles"`                // successful cycles, or renewals in the alive mode
	Rate       float64 `json:"cycles_per_s"`          // successful cycles (or renewals) per second
	Failed     int64   `json:"failed"`                // calls that returned an error
	FirstError string  `json:"first_error,omitempty"` // message of one of the failed calls, as a sample
	Cut        int     `json:"cut"`                   // calls still in flight 3 s after the workload stopped
	Closing    string  `json:"closing,omitempty"`     // error from closing the lockers
	Overlaps   int     `json:"overlaps"`              // times that two workers held the same key
	Left       *int    `json:"left"`                  // keys left on the nodes after all releases; nil if a scan failed

	Acquire *load.Latency `json:"acquire,omitempty"` // latency of the acquires of successful cycles
	Release *load.Latency `json:"release,omitempty"` // latency of the releases of successful cycles
	Cycle   *load.Latency `json:"cycle,omitempty"`   // latency of the whole cycles

	Cost      part `json:"cost_per_cycle,omitempty"` // CPU time, allocations and traffic per cycle
	Others    part `json:"others,omitempty"`         // CPU cores that other programs used meanwhile
	Contended part `json:"contended,omitempty"`      // handovers, waits and each worker's share of the one key
	WakeUp    part `json:"wakeup,omitempty"`         // time from a release to the waiter's grant
	Fault     part `json:"fault,omitempty"`          // results before, during and after a fault
	Alive     part `json:"alive,omitempty"`          // alive mode: renewals' count, intervals, CPU and memory use
	Idle      part `json:"idle,omitempty"`           // idle mode: CPU use while holding leases, and leases lost
}

// A part is a JSON object nested in a measurement's figures. It maps names such as "client_cpu_us" to results.
type part map[string]any

// metricNames maps JSON names to metric names where the two differ.
var metricNames = map[string]string{
	"unfinished": "unfinished_calls", "acquire_s": "acquire_all_s", "lost": "lost_leases",
	"interval_p50_s": "renewal_interval_p50_s", "interval_longest_s": "renewal_interval_longest_s",
}

// metrics flattens the numeric results into a map with keys such as acquire_p99_us. Keys are prefixed with
// the names of enclosing JSON objects, except for the objects of f's map fields, such as Cost and Fault.
func (f *figures) metrics() map[string]float64 {
	found := make(map[string]float64)
	text, err := json.Marshal(f)
	var all map[string]any
	if err != nil || json.Unmarshal(text, &all) != nil {
		return found // a result is NaN or infinite, as after a division by zero
	}
	var collect func(under string, figures map[string]any)
	collect = func(under string, figures map[string]any) {
		for name, value := range figures {
			switch v := value.(type) {
			case float64:
				if other, is := metricNames[name]; is && under == "" {
					name = other
				}
				found[under+name] = v
			case map[string]any:
				if strings.Contains(" cost_per_cycle others contended wakeup fault alive idle ", " "+name+" ") {
					collect("", v)
				} else {
					collect(under+name+"_", v)
				}
			}
		}
	}
	collect("", all)
	return found
}

// hung reports whether no call returned during the measurement. Such a run is not counted as zero
// throughput, because the cause may be the machine or this program rather than the library. hung
// always returns false in the "fault", "alive" and "idle" modes.
func (f *figures) hung() bool {
	return f != nil && f.Fault == nil && f.Alive == nil && f.Idle == nil && f.Rate == 0 && f.Failed == 0 && f.metrics()["handovers"] == 0
}
