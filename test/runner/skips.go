package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// deliberateCauses lists the causes of skips that share one line of the summary. Any other
// skip may be for lack of a prerequisite, so its reason gets a line of its own.
var deliberateCauses = []string{
	"slow",
	"depends on timing",
	"depends on races in other programs",
	"uses a terminal",
	"only with -model.deep",
	"not on this backend",
	"set PAGE_PICTURES to a directory to save screenshots",
	"runs as a child process",
	"needs a server older than Redis 6.2.7",
}

// causeOf returns the reason for a skip without the details that follow a colon.
func causeOf(reason string) string {
	cause, _, _ := strings.Cut(reason, ": ")
	return cause
}

// skipLines returns one line for all that was left out by design, and then one for each
// missing prerequisite or other reason.
func (r *report) skipLines() (lines []string) {
	deliberate := 0
	dirs := map[string][]string{} // by reason, one for each test
	for id, reason := range r.neverRun() {
		cause := causeOf(reason)
		if slices.Contains(deliberateCauses, cause) {
			deliberate++
			continue
		}
		if i := slices.IndexFunc(r.lacking, func(what string) bool { return causeOf(what) == cause }); i >= 0 {
			reason = r.lacking[i]
		}
		dirs[reason] = append(dirs[reason], id.dir)
	}

	omitted := r.omitted
	if deliberate > 0 {
		omitted = append([]string{fmt.Sprint(deliberate, " tests and subtests")}, omitted...)
	}
	if len(omitted) > 0 {
		lines = append(lines, "by design: "+strings.Join(omitted, ", "))
	}
	reasons := slices.Sorted(maps.Keys(dirs))
	lines = append(lines, without(r.lacking, reasons...)...)
	for _, reason := range reasons {
		distinct := slices.Compact(slices.Sorted(slices.Values(dirs[reason])))
		lines = append(lines, fmt.Sprintf("%d in %s: %s", len(dirs[reason]), abbreviate(distinct), reason))
	}
	return lines
}

type testID struct{ dir, name string }

// neverRun returns the reason for each skipped test that did not pass in another suite.
func (r *report) neverRun() map[testID]string {
	reasons := map[testID]string{}
	for _, p := range r.allResults() {
		for test, reason := range p.skipped {
			reasons[testID{p.dir, test}] = reason
		}
	}
	for _, p := range r.allResults() {
		for _, test := range p.passed {
			delete(reasons, testID{p.dir, test})
		}
	}
	return reasons
}
