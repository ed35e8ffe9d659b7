package recorder

import (
	"net/http"
	"slices"
)

// cumulative is the set of headers to which a handler and its middleware add values independently.
var cumulative = map[string]bool{"Set-Cookie": true, "Vary": true, "Link": true, "Server-Timing": true}

// applyHeaderDiff applies the differences between before and after to h. It keeps other entries,
// because outer middleware may add headers while the handler runs, or whenever a status is written.
func applyHeaderDiff(h, before, after http.Header) {
	for name, old := range before {
		if _, kept := after[name]; kept {
			continue
		}
		h[name] = mergeValues(name, h[name], old, nil)
		if len(h[name]) == 0 {
			delete(h, name)
		}
	}
	for name, values := range after {
		if old, existed := before[name]; !existed || !slices.Equal(values, old) {
			h[name] = mergeValues(name, h[name], old, values)
		}
	}
}

// mergeValues returns the values of the header name, which the handler changed from before to after while
// middleware changed it from before to current. For a cumulative header, such as Set-Cookie or Vary, it
// applies the handler's additions and removals to current. For any other, the handler's values win.
func mergeValues(name string, current, before, after []string) []string {
	if !cumulative[name] || slices.Equal(current, before) {
		return slices.Clone(after)
	}
	kept := withoutValues(current, withoutValues(before, after))
	added := withoutValues(after, before)
	return append(kept, added...)
}

// withoutValues returns a copy of values that lacks one occurrence of each element of removed.
func withoutValues(values, removed []string) []string {
	values = slices.Clone(values)
	for _, value := range removed {
		if i := slices.Index(values, value); i >= 0 {
			values = slices.Delete(values, i, i+1)
		}
	}
	return values
}
