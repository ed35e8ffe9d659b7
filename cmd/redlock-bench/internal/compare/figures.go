package compare

import (
	"encoding/json"
	"strings"

	"github.com/quorumlock/quorumlock/cmd/redlock-bench/internal/load"
)

// figures are what one measurement of a comparison gave. What does not belong to its mode,
// or could not be had, is missing. Every number is in the unit that its name ends with, and
// "redlock-bench help json" says what those in parts are.
type figures struct {
	Seconds    float64 `json:"seconds"`
	Cycles     int64   `json:"cycles"`
	Rate       float64 `json:"cycles_per_s"`
	Failed     int64   `json:"failed"` // calls that ended with an error
	FirstError string  `json:"first_error,omitempty"`
	Cut        int     `json:"cut"`               // calls that had not returned 3 s after the end
	Closing    string  `json:"closing,omitempty"` // what closing complained of
	Overlaps   int     `json:"overlaps"`          // two holders at once
	Left       *int    `json:"left"`              // keys on the nodes after all releases had returned; null if nobody could look

	Acquire *load.Latency `json:"acquire,omitempty"`
	Release *load.Latency `json:"release,omitempty"`
	Cycle   *load.Latency `json:"cycle,omitempty"`

	Cost      part `json:"cost_per_cycle,omitempty"`
	Others    part `json:"others,omitempty"` // who else used the processors
	Contended part `json:"contended,omitempty"`
	Fault     part `json:"fault,omitempty"`
	Alive     part `json:"alive,omitempty"`
}

// part are figures that belong together, by their names in JSON.
type part map[string]any

// renamed are metrics that are called otherwise than their figure.
var renamed = map[string]string{
	"unfinished": "unfinished_calls", "acquire_s": "acquire_all_s", "lost": "lost_leases",
	"interval_p50_s": "renewal_interval_p50_s", "interval_longest_s": "renewal_interval_longest_s",
}

// metrics are all numbers among the figures, by names such as acquire_p99_us. Those of a
// part are not named after it.
func (f *figures) metrics() map[string]float64 {
	found := make(map[string]float64)
	text, err := json.Marshal(f)
	var all map[string]any
	if err != nil || json.Unmarshal(text, &all) != nil {
		return found // a figure is no number, such as a ratio to nothing
	}
	var collect func(under string, figures map[string]any)
	collect = func(under string, figures map[string]any) {
		for name, value := range figures {
			switch v := value.(type) {
			case float64:
				if other, is := renamed[name]; is && under == "" {
					name = other
				}
				found[under+name] = v
			case map[string]any:
				if strings.Contains(" cost_per_cycle others contended fault alive ", " "+name+" ") {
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

// hung reports whether no call has come back: what stands still has no speed, and what is
// wrong may be the machine, or this program.
func (f *figures) hung() bool {
	return f != nil && f.Fault == nil && f.Alive == nil && f.Rate == 0 && f.Failed == 0 && f.metrics()["handovers"] == 0
}
