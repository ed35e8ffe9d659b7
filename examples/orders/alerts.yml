# Alerts for the orders service, in addition to telemetry/alerts.yml. Copy them and
# substitute your own invariants. A violation pages an operator, who should stop writes.
#
# Every rule groups by job. Because absent() cannot, a metric counts as missing for each
# job that exported orders_placements_total in the last day, which needs no database.
# absent() covers only the case that there is no such job.
groups:
  - name: orders-protection
    rules:
      - alert: DatabaseCaughtDuplicates
        expr: |
          sum by (job) (increase(orders_placements_total{outcome="duplicate"}[1h])) > 3
        labels: {level: protection, severity: ticket}
        annotations:
          summary: "{{ $labels.job }}: The database's unique constraint rejected duplicate orders"
          description: "{{ $value | humanize }} duplicates bypassed the idempotency check in the last hour."
          runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#databasecaughtduplicates
      - alert: PaymentsStuck
        expr: |
          max by (job) (orders_paying_age_seconds) > 900
          or (group by (job) (last_over_time(orders_placements_total[1d])) unless on (job) orders_paying_age_seconds)
          or (absent(orders_paying_age_seconds) unless on () last_over_time(orders_placements_total[1d]))
        for: 1m
        labels: {level: protection, severity: page}
        annotations:
          summary: "{{ or $labels.job `All jobs` }}: A payment has been pending for over 15 minutes, or the payment age metric is missing"
          description: "The payment provider may have charged a customer who is still waiting for confirmation."
          runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#paymentsstuck

  - name: orders-invariant
    rules:
      - alert: InvariantBroken
        expr: |
          max by (job, invariant) (orders_invariant_violations) > 0
        labels: {level: invariant, severity: page}
        annotations:
          summary: "{{ $labels.job }}: Data invariant violated: {{ $labels.invariant }}"
          description: "{{ $value }} violations found. Sales of products with inconsistent stock have been halted."
          runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#invariantbroken
      - alert: InvariantsUnchecked
        expr: |
          time() - max by (job) (orders_invariant_checked_seconds) > 300
          or (group by (job) (last_over_time(orders_placements_total[1d])) unless on (job) orders_invariant_checked_seconds)
          or (absent(orders_invariant_checked_seconds) unless on () last_over_time(orders_placements_total[1d]))
        for: 1m
        labels: {level: invariant, severity: page}
        annotations:
          summary: "{{ or $labels.job `All jobs` }}: Invariant checks are not running"
          description: "Invariant violations will go undetected until the checks resume."
          runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#invariantsunchecked
