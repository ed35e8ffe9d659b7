# Prometheus alerts for quorumlock. Level "efficiency" means that time is lost, and
# "protection" that a fault was caught. The third level, "invariant", is specific to
# each application; see examples/orders/alerts.yml.
# Every rule groups by job, so that a healthy service cannot hide another's alert.
# Tune the thresholds for your service. README.md has a runbook for each alert.
groups:
  - name: quorumlock-efficiency
    rules:
      - alert: LockWaitLong
        expr: |
          histogram_quantile(0.99, sum by (job, quorumlock_resource, le) (
            rate(quorumlock_lock_acquire_duration_seconds_bucket{error_type=""}[5m]))) > 1
        for: 10m
        labels: {level: efficiency, severity: info}
        annotations:
          summary: "{{ $labels.job }}: Long waits for locks on {{ $labels.quorumlock_resource }}"
          description: "The p99 latency of successful acquires is {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#lockwaitlong
      - alert: LeaseNearlyUsedUp
        expr: |
          sum by (job, quorumlock_resource) (rate(quorumlock_lock_release_remaining_seconds_bucket{le="0.1"}[15m]))
            / sum by (job, quorumlock_resource) (rate(quorumlock_lock_release_remaining_seconds_count[15m])) > 0.05
        for: 15m
        labels: {level: efficiency, severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: Leases on {{ $labels.quorumlock_resource }} nearly expire before they are released"
          description: "{{ $value | humanizePercentage }} of releases had less than 0.1 s of validity left."
          runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#leasenearlyusedup
      - alert: LockNodeDown
        expr: |
          min by (job, server_address) (quorumlock_lock_node_voting) == 0
        for: 5m
        labels: {level: efficiency, severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: Lock node {{ $labels.server_address }} does not count toward the quorum"
          description: "Locks remain available only while a majority of the nodes can vote."
          runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#locknodedown
      - alert: LockNoQuorum
        expr: |
          sum by (job) (rate(quorumlock_lock_acquire_duration_seconds_count{error_type="no_quorum"}[2m]))
            / sum by (job) (rate(quorumlock_lock_acquire_duration_seconds_count{error_type!="held"}[2m])) > 0.5
          or 1 - avg by (job) (max by (job, server_address) (quorumlock_lock_node_voting)) >= 0.5
        for: 1m
        labels: {level: efficiency, severity: page}
        annotations:
          summary: "{{ $labels.job }}: Locks cannot be acquired: no quorum"
          description: "{{ $value | humanizePercentage }} of acquires failed to reach a quorum, or that share of the nodes cannot vote."
          runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#locknoquorum
      - alert: RecordsUnavailable
        expr: |
          sum by (job) (rate(quorumlock_idempotency_claims_total{error_type="unavailable"}[2m]))
            / sum by (job) (rate(quorumlock_idempotency_claims_total[2m])) > 0.5
        for: 1m
        labels: {level: efficiency, severity: page}
        annotations:
          summary: "{{ $labels.job }}: The idempotency store is unavailable"
          description: "{{ $value | humanizePercentage }} of attempts to claim an idempotency key could not reach the store."
          runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#recordsunavailable
      # The instance that knows the latest success decides, because others may have just started.
      - alert: JobOverdue
        expr: |
          min by (job, quorumlock_job) (quorumlock_job_success_age_seconds)
            > max by (job, quorumlock_job) (quorumlock_job_success_max_age_seconds)
        for: 5m
        labels: {level: efficiency, severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: The scheduled job {{ $labels.quorumlock_job }} is overdue"
          description: "{{ if ge $value 1e9 }}No success is recorded.{{ else }}It last succeeded {{ $value | humanizeDuration }} ago.{{ end }}"
          runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#joboverdue

  - name: quorumlock-protection
    rules:
      # A series can be 1 at its first scrape, which increase does not count. The second
      # term finds nonzero series that had no value, or another one, an hour ago.
      - alert: LockNodeUnsafe
        expr: |
          count by (job, server_address, quorumlock_quarantine_cause) (
            increase(quorumlock_lock_node_quarantines_total{quorumlock_quarantine_cause=~"data_loss|clock_jump"}[1h]) > 0
            or (
              max_over_time(quorumlock_lock_node_quarantines_total{quorumlock_quarantine_cause=~"data_loss|clock_jump"}[1h]) > 0
              unless max_over_time(quorumlock_lock_node_quarantines_total[1h])
                == last_over_time(quorumlock_lock_node_quarantines_total[1d] offset 1h)))
        labels: {level: protection, severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: Lock node {{ $labels.server_address }} was quarantined for {{ $labels.quorumlock_quarantine_cause }}"
          description: "The node may have lost locks while it was running. Processes that observed this in the last hour: {{ $value }}."
          runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#locknodeunsafe
      - alert: LateWritesRefused
        expr: |
          sum by (job, quorumlock_resource) (increase(quorumlock_fence_checks_total{error_type="stale"}[1h])) > 3
        labels: {level: protection, severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: Stale writes to {{ $labels.quorumlock_resource }} were rejected"
          description: "{{ $value | humanize }} writes had a stale fencing token in the last hour. They changed no data."
          runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#latewritesrefused
      - alert: LeasesLost
        expr: |
          sum by (job, quorumlock_resource) (increase(quorumlock_lock_losses_total[1h])) > 3
        labels: {level: protection, severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: Locks on {{ $labels.quorumlock_resource }} were lost while they were held"
          description: "{{ $value | humanize }} leases were lost in the last hour. Writes without a fencing token may have conflicted with another holder's writes."
          runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#leaseslost
      - alert: RunsTakenOver
        expr: |
          sum by (job, quorumlock_operation) (increase(quorumlock_idempotency_claims_total{quorumlock_idempotency_outcome="takeover"}[1h]))
            - sum by (job, quorumlock_operation) (increase(quorumlock_idempotency_reconciliations_total{quorumlock_idempotency_verdict="cannot_tell"}[1h])) > 3
        labels: {level: protection, severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: Executions of {{ $labels.quorumlock_operation }} were interrupted and taken over"
          description: "{{ $value | humanize }} takeovers in the last hour."
          runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#runstakenover
      - alert: KeysMisused
        expr: |
          sum by (job, quorumlock_operation) (rate(quorumlock_idempotency_claims_total{quorumlock_idempotency_outcome="mismatch"}[15m]))
            / sum by (job, quorumlock_operation) (rate(quorumlock_idempotency_claims_total[15m])) > 0.01
        for: 15m
        labels: {level: protection, severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: A client of {{ $labels.quorumlock_operation }} reuses idempotency keys for different requests"
          description: "{{ $value | humanizePercentage }} of claims had a key that was already used for a different request."
          runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#keysmisused
      - alert: OutcomesUnknown
        expr: |
          max by (job, quorumlock_operation) (quorumlock_idempotency_unknown) > 0
        for: 15m
        labels: {level: protection, severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: Requests for {{ $labels.quorumlock_operation }} have unknown outcomes"
          description: "{{ $value }} idempotency records must be resolved manually."
          runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#outcomesunknown
