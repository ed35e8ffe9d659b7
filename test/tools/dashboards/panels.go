package main

import "strings"

// A panel defines a dashboard panel. In its queries, JOB expands to a matcher
// for the selected jobs and RATE to Grafana's rate interval.
type panel struct {
	title, unit string
	queries     []query
	description string // how to interpret the panel
	number      bool   // show a single value, green at 0, instead of a graph
}

type query struct{ expr, legend string }

type row struct {
	title  string
	panels []panel
}

// quantiles returns p50 and p99 queries for a histogram, grouped by job and the
// given labels. The more parameter holds additional label matchers.
func quantiles(metric, more, by string) []query {
	of := func(q string) query {
		return query{"histogram_quantile(" + q + ", sum by (job, le, " + by + ") (rate(" + metric + "_bucket{JOB" + more + "}[RATE])))", "{{job}} p" + q[2:] + " {{" + strings.ReplaceAll(by, ", ", "}} {{") + "}}"}
	}
	return []query{of("0.50"), of("0.99")}
}

// rate returns a query for the per-second rate of a counter, grouped by job and
// the given labels.
func rate(metric, by, legend string) []query {
	return []query{{"sum by (job, " + by + ") (rate(" + metric + "{JOB}[RATE]))", "{{job}} " + legend}}
}

var library = []row{
	{"Health", []panel{
		{"Non-voting nodes", "short", []query{{`sum by (job) (1 - min by (job, server_address) (quorumlock_lock_node_voting{JOB})) or on () vector(0)`, "{{job}}"}},
			"Nodes that do not count toward the quorum. Acquiring a lock requires a majority of all nodes.", true},
		{"Stale writes rejected, 1 h", "short", []query{{`sum by (job) (increase(quorumlock_fence_checks_total{JOB, error_type="stale"}[1h]))`, "{{job}}"}},
			"Writes rejected for a stale fencing token, typically because the holder was paused until its lease expired.", true},
		{"Leases lost, 1 h", "short", []query{{`sum by (job) (increase(quorumlock_lock_losses_total{JOB}[1h]))`, "{{job}}"}},
			"Leases lost before the holder finished its work.", true},
		{"Unknown outcomes", "short", []query{{`sum by (job) (max by (job, quorumlock_operation) (quorumlock_idempotency_unknown{JOB})) or on () vector(0)`, "{{job}}"}},
			"Interrupted requests that an operator must investigate and resolve.", true},
	}},
	{"Lock", []panel{
		{"Latency of successful acquires", "s", quantiles("quorumlock_lock_acquire_duration_seconds", `, error_type=""`, "quorumlock_resource"),
			"Increases with the number of competing clients and the time each holds the lock.", false},
		{"Acquires by result", "ops", rate("quorumlock_lock_acquire_duration_seconds_count", "error_type", "{{error_type}}"),
			"Unlabeled: success. held: contention. no_quorum: a node outage. too_slow: an overloaded node.", false},
		{"Hold time", "s", quantiles("quorumlock_lock_hold_duration_seconds", "", "quorumlock_resource"),
			"Time spent holding a lock. Leases that are not renewed are lost as this approaches the TTL.", false},
		{"Releases with less than 0.1 s left", "percentunit", []query{{`sum by (job, quorumlock_resource) (rate(quorumlock_lock_release_remaining_seconds_bucket{JOB, le="0.1"}[RATE])) / sum by (job, quorumlock_resource) (rate(quorumlock_lock_release_remaining_seconds_count{JOB}[RATE]))`, "{{job}} {{quorumlock_resource}}"}},
			"These leases nearly expired. Increase the TTL or renew the lease.", false},
		{"Active leases", "short", []query{{`sum by (job, quorumlock_resource) (quorumlock_lock_active{JOB})`, "{{job}} {{quorumlock_resource}}"}},
			"A count that never falls indicates a lease that is never released.", false},
		{"Renewals by result", "ops", rate("quorumlock_lock_renewals_total", "error_type", "{{error_type}}"),
			"Unlabeled: success. Failed renewals are retried until the lease is lost.", false},
		// The unless term counts a series that is not 0 at its first scrape.
		{"Quarantines by node and cause, 5 min", "short", []query{{`max by (job, server_address, quorumlock_quarantine_cause) ((quorumlock_lock_node_quarantines_total{JOB} unless last_over_time(quorumlock_lock_node_quarantines_total{JOB}[1h] offset 5m)) or round(increase(quorumlock_lock_node_quarantines_total{JOB}[5m]))) > 0`, "{{job}} {{server_address}} {{quorumlock_quarantine_cause}}"}},
			"Investigate data_loss and clock_jump. restart, failover, new_marker and new_voter are expected during maintenance. Empty if there were no quarantines, and always with BestEffort: watch lost leases instead.", false},
	}},
	{"Idempotency", []panel{
		{"Claims by outcome", "ops", rate("quorumlock_idempotency_claims_total", "quorumlock_idempotency_outcome, error_type", "{{quorumlock_idempotency_outcome}}{{error_type}}"),
			"replay: a client retried. mismatch: a key was reused for a different request. takeover: an execution was interrupted. unavailable: a store outage.", false},
		{"Age of unfinished records", "s", quantiles("quorumlock_idempotency_age_seconds", "", "quorumlock_idempotency_outcome"),
			"High values indicate stalled requests. Low values indicate clients that retry too soon.", false},
		{"Store latency by step", "s", quantiles("quorumlock_idempotency_store_duration_seconds", "", "quorumlock_idempotency_step"),
			"An executed request makes at least two store calls. A replay needs only one.", false},
		{"Submissions by decision", "ops", rate("quorumlock_submit_decisions_total", "quorumlock_submit_decision", "{{quorumlock_submit_decision}}"),
			"refused: a duplicate submission, such as a double click. unavailable: rejected with 503 because locks were unavailable. bypassed: admitted unchecked instead, with BestEffort.", false},
	}},
}

var orders = []row{
	{"Health", []panel{
		{"Invariant violations", "short", []query{{`sum by (job) (max by (job, invariant) (orders_invariant_violations{JOB}))`, "{{job}}"}},
			"If nonzero, stop writes and find the write that bypassed the constraints.", true},
		{"Time since last invariant check", "s", []query{{`time() - max by (job) (orders_invariant_checked_seconds{JOB})`, "{{job}}"}},
			"Checks run every 10 s. If they stop, violations go undetected.", false},
	}},
	{"Orders", []panel{
		{"Latency by route and status", "s", quantiles("http_server_request_duration_seconds", "", "http_route, http_response_status_code"),
			"Compare with lock acquire latency.", false},
		{"Placements by outcome", "ops", rate("orders_placements_total", "outcome", "{{outcome}}"),
			"duplicate: caught only by the unique constraint. unlocked: placed without a lock, relying on the database alone.", false},
		{"Payments by outcome", "ops", rate("orders_payments_total", "outcome", "{{outcome}}"),
			"unanswered: the payment provider did not respond. The payment is retried with the same ID.", false},
		{"Age of oldest pending payment", "s", []query{{`max by (job) (orders_paying_age_seconds{JOB})`, "{{job}}"}},
			"Increases while the payment provider is unreachable.", false},
		{"Voting nodes", "short", []query{{`min by (job, server_address) (quorumlock_lock_node_voting{JOB})`, "{{job}} {{server_address}}"}},
			"1 if the node counts toward the quorum. Use it to correlate node outages with request latency and errors.", false},
	}},
}
