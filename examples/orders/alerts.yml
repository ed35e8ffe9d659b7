# Alerts for the orders service, in addition to telemetry/alerts.yml. Copy them and
# substitute your own invariants. A violation pages an operator, who should stop writes.
groups:
  - name: orders-protection
    rules:
      - alert: DatabaseCaughtDuplicates
        expr: |
          sum(increase(orders_placements_total{outcome="duplicate"}[1h])) > 3
        labels: {level: protection, severity: ticket}
        annotations:
          summary: "The database's unique constraint rejected duplicate orders"
          description: "{{ $value | humanize }} duplicates bypassed the idempotency check in the last hour."
          runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#databasecaughtduplicates
      - alert: PaymentsStuck
        expr: |
          absent(orders_paying_age_seconds) or max(orders_paying_age_seconds) > 900
        for: 1m
        labels: {level: protection, severity: page}
        annotations:
          summary: "A payment has been pending for over 15 minutes, or the payment age metric is missing"
          description: "The payment provider may have charged a customer who is still waiting for confirmation."
          runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#paymentsstuck

  - name: orders-invariant
    rules:
      - alert: InvariantBroken
        expr: |
          max by (invariant) (orders_invariant_violations) > 0
        labels: {level: invariant, severity: page}
        annotations:
          summary: "Data invariant violated: {{ $labels.invariant }}"
          description: "{{ $value }} violations found. Sales of products with inconsistent stock have been halted."
          runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#invariantbroken
      - alert: InvariantsUnchecked
        expr: |
          absent(orders_invariant_checked_seconds) or time() - max(orders_invariant_checked_seconds) > 300
        for: 1m
        labels: {level: invariant, severity: page}
        annotations:
          summary: "Invariant checks are not running"
          description: "Invariant violations will go undetected until the checks resume."
          runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#invariantsunchecked
