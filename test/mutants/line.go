package main

import (
	"fmt"
	"strings"
)

// line formats v for the report.
func (v verdict) line() string {
	switch {
	case v.skipped != "":
		return fmt.Sprintf("skipped    %-44s %s", v.name, strings.Join(strings.Fields(v.skipped), " "))
	case !v.ok():
		return fmt.Sprintf("UNDETECTED %-44s %s", v.name, v.why)
	}
	return fmt.Sprintf("detected   %-44s %-10s %6s of %-12s %s", v.name, v.layer, v.seedCount(), v.budget(), v.found)
}

// seedCount returns the number of seeds needed to detect the mutant, or "" if the
// trial does not use seeds.
func (v verdict) seedCount() string {
	if v.seeds == 0 {
		return ""
	}
	return fmt.Sprint(v.seeds)
}
