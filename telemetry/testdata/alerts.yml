# Rule tests for promtool. Each case has 90 healthy minutes without alerts, after which
# only the alert under test fires. Samples are one minute apart. Job "other" is a healthy,
# busier service that must neither hide the alert of job "shop" nor share it.
rule_files: [../alerts.yml]
evaluation_interval: 1m
tests:
  - name: LockWaitLong
    interval: 1m
    input_series:
      - {series: 'quorumlock_lock_acquire_duration_seconds_bucket{job="shop",quorumlock_resource="stock",le="1"}', values: '0+60x90 5400+0x60'}
      - {series: 'quorumlock_lock_acquire_duration_seconds_bucket{job="shop",quorumlock_resource="stock",le="2.5"}', values: '0+60x150'}
      - {series: 'quorumlock_lock_acquire_duration_seconds_bucket{job="shop",quorumlock_resource="stock",le="+Inf"}', values: '0+60x150'}
      - {series: 'quorumlock_lock_acquire_duration_seconds_bucket{job="shop",quorumlock_resource="stock",error_type="held",le="+Inf"}', values: '0+60x150'}
      - {series: 'quorumlock_lock_acquire_duration_seconds_bucket{job="other",quorumlock_resource="stock",le="1"}', values: '0+100000x150'}
      - {series: 'quorumlock_lock_acquire_duration_seconds_bucket{job="other",quorumlock_resource="stock",le="2.5"}', values: '0+100000x150'}
      - {series: 'quorumlock_lock_acquire_duration_seconds_bucket{job="other",quorumlock_resource="stock",le="+Inf"}', values: '0+100000x150'}
    promql_expr_test:
      - {expr: &firing 'count by (alertname, job) (ALERTS{alertstate="firing"})', eval_time: 90m}
      - {expr: *firing, eval_time: 120m, exp_samples: [{labels: '{job="shop",alertname="LockWaitLong"}', value: 1}]}
  - name: LeaseNearlyUsedUp
    interval: 1m
    input_series:
      - {series: 'quorumlock_lock_release_remaining_seconds_bucket{job="shop",quorumlock_resource="stock",le="0.1"}', values: '0+1x90 90+10x60'}
      - {series: 'quorumlock_lock_release_remaining_seconds_count{job="shop",quorumlock_resource="stock"}', values: '0+60x150'}
      - {series: 'quorumlock_lock_release_remaining_seconds_bucket{job="other",quorumlock_resource="stock",le="0.1"}', values: '0x150'}
      - {series: 'quorumlock_lock_release_remaining_seconds_count{job="other",quorumlock_resource="stock"}', values: '0+100000x150'}
    promql_expr_test:
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 130m, exp_samples: [{labels: '{job="shop",alertname="LeaseNearlyUsedUp"}', value: 1}]}
  - name: LockNodeDown
    interval: 1m
    input_series:
      - {series: 'quorumlock_lock_node_voting{job="shop",server_address="10.0.0.1:6379"}', values: '1x150'}
      - {series: 'quorumlock_lock_node_voting{job="shop",server_address="10.0.0.2:6379"}', values: '1x20 0 0 1x67 0x60'}
      - {series: 'quorumlock_lock_node_voting{job="shop",server_address="10.0.0.3:6379"}', values: '1x150'}
      - {series: 'quorumlock_lock_node_voting{job="other",server_address="10.0.0.2:6379"}', values: '1x150'}
    promql_expr_test:
      - {expr: *firing, eval_time: 23m}
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 100m, exp_samples: [{labels: '{job="shop",alertname="LockNodeDown"}', value: 1}]}
  - name: JobOverdue, ignoring an instance that knows no success
    interval: 1m
    input_series:
      - {series: 'quorumlock_job_success_age_seconds{job="shop",instance="a",quorumlock_job="report"}', values: '0+60x59 0+60x90'}
      - {series: 'quorumlock_job_success_age_seconds{job="shop",instance="b",quorumlock_job="report"}', values: '1e9x150'}
      - {series: 'quorumlock_job_success_max_age_seconds{job="shop",instance="a",quorumlock_job="report"}', values: '4200x150'}
      - {series: 'quorumlock_job_success_age_seconds{job="shop",instance="a",quorumlock_job="backup"}', values: '5000+60x150'}
      - {series: 'quorumlock_job_success_max_age_seconds{job="shop",instance="a",quorumlock_job="backup"}', values: '93600x150'}
      - {series: 'quorumlock_job_success_age_seconds{job="other",quorumlock_job="report"}', values: '0x150'}
      - {series: 'quorumlock_job_success_max_age_seconds{job="other",quorumlock_job="report"}', values: '93600x150'}
    promql_expr_test:
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 130m}
      - {expr: *firing, eval_time: 140m, exp_samples: [{labels: '{job="shop",alertname="JobOverdue"}', value: 1}]}
    alert_rule_test:
      - alertname: JobOverdue
        eval_time: 140m
        exp_alerts:
          - exp_labels: &overdue {job: shop, quorumlock_job: report, level: efficiency, severity: ticket}
            exp_annotations:
              summary: "shop: The scheduled job report is overdue"
              description: "It last succeeded 1h 20m 0s ago."
              runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#joboverdue
  - name: JobOverdue, without any success
    interval: 1m
    input_series:
      - {series: 'quorumlock_job_success_age_seconds{job="shop",quorumlock_job="report"}', values: '_x90 1e9x60'}
      - {series: 'quorumlock_job_success_max_age_seconds{job="shop",quorumlock_job="report"}', values: '_x90 4200x60'}
    promql_expr_test:
      - {expr: *firing, eval_time: 92m}
    alert_rule_test:
      - alertname: JobOverdue
        eval_time: 100m
        exp_alerts:
          - exp_labels: *overdue
            exp_annotations:
              summary: "shop: The scheduled job report is overdue"
              description: "No success is recorded."
              runbook_url: https://github.com/quorumlock/quorumlock/blob/main/telemetry/README.md#joboverdue
  - name: LockNoQuorum, ignoring contention
    interval: 1m
    input_series:
      - {series: 'quorumlock_lock_acquire_duration_seconds_count{job="shop",quorumlock_resource="stock"}', values: '0+60x90 5400+0x60'}
      - {series: 'quorumlock_lock_acquire_duration_seconds_count{job="shop",quorumlock_resource="stock",error_type="held"}', values: '0+600x150'}
      - {series: 'quorumlock_lock_acquire_duration_seconds_count{job="shop",quorumlock_resource="stock",error_type="no_quorum"}', values: '0+1x90 90+60x60'}
      - {series: 'quorumlock_lock_acquire_duration_seconds_count{job="other",quorumlock_resource="stock"}', values: '0+100000x150'}
    promql_expr_test:
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 95m, exp_samples: [{labels: '{job="shop",alertname="LockNoQuorum"}', value: 1}]}
  - name: LockNoQuorum, while all acquires are still blocked
    interval: 1m
    input_series:
      - {series: 'quorumlock_lock_acquire_duration_seconds_count{job="shop",quorumlock_resource="stock"}', values: '0x150'}
      - {series: 'quorumlock_lock_node_voting{job="shop",server_address="10.0.0.1:6379"}', values: '1x150'}
      - {series: 'quorumlock_lock_node_voting{job="shop",server_address="10.0.0.2:6379"}', values: '1x90 0x60'}
      - {series: 'quorumlock_lock_node_voting{job="shop",server_address="10.0.0.3:6379"}', values: '1x90 0x60'}
      - {series: 'quorumlock_lock_node_voting{job="other",server_address="10.0.0.2:6379"}', values: '1x150'}
      - {series: 'quorumlock_lock_node_voting{job="other",server_address="10.0.1.1:6379"}', values: '1x150'}
      - {series: 'quorumlock_lock_node_voting{job="other",server_address="10.0.1.2:6379"}', values: '1x150'}
    promql_expr_test:
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 94m, exp_samples: [{labels: '{job="shop",alertname="LockNoQuorum"}', value: 1}]}
  - name: RecordsUnavailable
    interval: 1m
    input_series:
      - {series: 'quorumlock_idempotency_claims_total{job="shop",quorumlock_operation="orders",quorumlock_idempotency_outcome="created"}', values: '0+60x90 5400+0x60'}
      - {series: 'quorumlock_idempotency_claims_total{job="shop",quorumlock_operation="orders",error_type="unavailable"}', values: '0+1x90 90+60x60'}
      - {series: 'quorumlock_idempotency_claims_total{job="other",quorumlock_operation="orders",quorumlock_idempotency_outcome="created"}', values: '0+100000x150'}
    promql_expr_test:
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 95m, exp_samples: [{labels: '{job="shop",alertname="RecordsUnavailable"}', value: 1}]}
  - name: LockNodeUnsafe, ignoring routine causes
    interval: 1m
    input_series:
      - {series: 'quorumlock_lock_node_quarantines_total{job="shop",server_address="10.0.0.1:6379",quorumlock_quarantine_cause="data_loss"}', values: '0x90 1x70'}
      - {series: 'quorumlock_lock_node_quarantines_total{job="shop",server_address="10.0.0.1:6379",quorumlock_quarantine_cause="restart"}', values: '0x20 1x140'}
      - {series: 'quorumlock_lock_node_quarantines_total{job="shop",server_address="10.0.0.1:6379",quorumlock_quarantine_cause="failover"}', values: '_x20 1x140'}
      - {series: 'quorumlock_lock_node_quarantines_total{job="shop",server_address="10.0.0.1:6379",quorumlock_quarantine_cause="new_marker"}', values: '1x160'}
      - {series: 'quorumlock_lock_node_quarantines_total{job="other",server_address="10.0.0.1:6379",quorumlock_quarantine_cause="data_loss"}', values: '0x160'}
    promql_expr_test:
      - {expr: *firing, eval_time: 30m}
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 91m, exp_samples: [{labels: '{job="shop",alertname="LockNodeUnsafe"}', value: 1}]}
      - {expr: *firing, eval_time: 145m, exp_samples: [{labels: '{job="shop",alertname="LockNodeUnsafe"}', value: 1}]}
      - {expr: *firing, eval_time: 155m}
  - name: LockNodeUnsafe, if the series first appears at 1
    interval: 1m
    input_series:
      - {series: 'quorumlock_lock_node_quarantines_total{job="shop",server_address="10.0.0.1:6379",quorumlock_quarantine_cause="clock_jump"}', values: '_x91 1x70'}
      - {series: 'quorumlock_lock_node_quarantines_total{job="other",server_address="10.0.0.1:6379",quorumlock_quarantine_cause="clock_jump"}', values: '_x50 0x110'}
    promql_expr_test:
      - {expr: *firing, eval_time: 60m}
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 91m, exp_samples: [{labels: '{job="shop",alertname="LockNodeUnsafe"}', value: 1}]}
      - {expr: *firing, eval_time: 145m, exp_samples: [{labels: '{job="shop",alertname="LockNodeUnsafe"}', value: 1}]}
      - {expr: *firing, eval_time: 155m}
  - name: LockNodeUnsafe, if the process exits after one scrape
    interval: 1m
    input_series:
      - {series: 'quorumlock_lock_node_quarantines_total{job="shop",server_address="10.0.0.1:6379",quorumlock_quarantine_cause="clock_jump"}', values: '_x91 1 stale'}
    promql_expr_test:
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 120m, exp_samples: [{labels: '{job="shop",alertname="LockNodeUnsafe"}', value: 1}]}
      - {expr: *firing, eval_time: 155m}
  - name: LockNodeUnsafe, if the series returns at 1 after a long outage
    interval: 1m
    input_series:
      - {series: 'quorumlock_lock_node_quarantines_total{job="shop",server_address="10.0.0.1:6379",quorumlock_quarantine_cause="data_loss"}', values: '0x10 stale _x79 1x70'}
    promql_expr_test:
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 91m, exp_samples: [{labels: '{job="shop",alertname="LockNodeUnsafe"}', value: 1}]}
      - {expr: *firing, eval_time: 155m}
  - name: LockNodeUnsafe, not again after failed scrapes or a restart, but after another loss
    interval: 1m
    input_series:
      - {series: 'quorumlock_lock_node_quarantines_total{job="shop",server_address="10.0.0.1:6379",quorumlock_quarantine_cause="data_loss"}', values: '0x90 1x69 stale _x19 1x79 0x9 1x20'}
    promql_expr_test:
      - {expr: *firing, eval_time: 91m, exp_samples: [{labels: '{job="shop",alertname="LockNodeUnsafe"}', value: 1}]}
      - {expr: *firing, eval_time: 185m}
      - {expr: *firing, eval_time: 230m}
      - {expr: *firing, eval_time: 265m}
      - {expr: *firing, eval_time: 275m, exp_samples: [{labels: '{job="shop",alertname="LockNodeUnsafe"}', value: 1}]}
  - name: LateWritesRefused
    interval: 1m
    input_series:
      - {series: 'quorumlock_fence_checks_total{job="shop",quorumlock_resource="stock",error_type="stale"}', values: '0x89 1 2 7x60'}
      - {series: 'quorumlock_fence_checks_total{job="shop",quorumlock_resource="stock"}', values: '0+60x150'}
      - {series: 'quorumlock_fence_checks_total{job="other",quorumlock_resource="stock",error_type="stale"}', values: '0x80 2x70'}
    promql_expr_test:
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 95m, exp_samples: [{labels: '{job="shop",alertname="LateWritesRefused"}', value: 1}]}
  - name: LeasesLost
    interval: 1m
    input_series:
      - {series: 'quorumlock_lock_losses_total{job="shop",quorumlock_resource="stock"}', values: '0x89 1 2 7x60'}
      - {series: 'quorumlock_lock_losses_total{job="other",quorumlock_resource="stock"}', values: '0x80 2x70'}
    promql_expr_test:
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 95m, exp_samples: [{labels: '{job="shop",alertname="LeasesLost"}', value: 1}]}
  - name: RunsTakenOver, ignoring unknown outcomes that every sweep takes over
    interval: 1m
    input_series:
      - {series: 'quorumlock_idempotency_claims_total{job="shop",quorumlock_operation="orders",quorumlock_idempotency_outcome="takeover"}', values: '0+1x89 90 91 96+1x60'}
      - {series: 'quorumlock_idempotency_reconciliations_total{job="shop",quorumlock_operation="orders",quorumlock_idempotency_verdict="cannot_tell"}', values: '0+1x150'}
      - {series: 'quorumlock_idempotency_claims_total{job="other",quorumlock_operation="orders",quorumlock_idempotency_outcome="takeover"}', values: '0+10x150'}
      - {series: 'quorumlock_idempotency_reconciliations_total{job="other",quorumlock_operation="orders",quorumlock_idempotency_verdict="cannot_tell"}', values: '0+11x150'}
    promql_expr_test:
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 95m, exp_samples: [{labels: '{job="shop",alertname="RunsTakenOver"}', value: 1}]}
  - name: KeysMisused
    interval: 1m
    input_series:
      - {series: 'quorumlock_idempotency_claims_total{job="shop",quorumlock_operation="orders",quorumlock_idempotency_outcome="created"}', values: '0+1000x150'}
      - {series: 'quorumlock_idempotency_claims_total{job="shop",quorumlock_operation="orders",quorumlock_idempotency_outcome="mismatch"}', values: '0+1x90 90+50x60'}
      - {series: 'quorumlock_idempotency_claims_total{job="other",quorumlock_operation="orders",quorumlock_idempotency_outcome="created"}', values: '0+100000x150'}
    promql_expr_test:
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 130m, exp_samples: [{labels: '{job="shop",alertname="KeysMisused"}', value: 1}]}
  - name: OutcomesUnknown
    interval: 1m
    input_series:
      - {series: 'quorumlock_idempotency_unknown{job="shop",quorumlock_operation="orders"}', values: '0x20 1x5 0x64 1x60'}
      - {series: 'quorumlock_idempotency_unknown{job="other",quorumlock_operation="orders"}', values: '0x150'}
    promql_expr_test:
      - {expr: *firing, eval_time: 26m}
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 110m, exp_samples: [{labels: '{job="shop",alertname="OutcomesUnknown"}', value: 1}]}
