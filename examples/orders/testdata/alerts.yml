# Rule tests for promtool. Each case starts healthy, and then only the alert under test fires.
rule_files: [../alerts.yml]
evaluation_interval: 1m
tests:
  - name: DatabaseCaughtDuplicates
    interval: 1m
    input_series:
      - &checked {series: 'orders_invariant_checked_seconds', values: '0+60x150'}
      - &paying {series: 'orders_paying_age_seconds', values: '5x150'}
      - {series: 'orders_placements_total{outcome="duplicate"}', values: '0x89 1 2 7x60'}
      - {series: 'orders_placements_total{outcome="created"}', values: '0+60x150'}
    promql_expr_test:
      - {expr: &firing 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 90m}
      - {expr: *firing, eval_time: 95m, exp_samples: [{labels: '{alertname="DatabaseCaughtDuplicates"}', value: 1}]}
  - name: PaymentsStuck
    interval: 1m
    input_series:
      - *checked
      - {series: 'orders_paying_age_seconds', values: '5x90 0+60x60'}
    promql_expr_test:
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 110m, exp_samples: [{labels: '{alertname="PaymentsStuck"}', value: 1}]}
  - name: PaymentsStuck, when the metric is missing
    interval: 1m
    input_series:
      - *checked
      - {series: 'orders_paying_age_seconds', values: '5x90'}
    promql_expr_test:
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 98m, exp_samples: [{labels: '{alertname="PaymentsStuck"}', value: 1}]}
  - name: InvariantBroken
    interval: 1m
    input_series:
      - *checked
      - *paying
      - {series: 'orders_invariant_violations{invariant="key_twice"}', values: '0x90 1x60'}
      - {series: 'orders_invariant_violations{invariant="stock_adrift"}', values: '0x150'}
    promql_expr_test:
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 91m, exp_samples: [{labels: '{alertname="InvariantBroken"}', value: 1}]}
  - name: InvariantsUnchecked, when the checks have stopped
    interval: 1m
    input_series:
      - *paying
      - {series: 'orders_invariant_checked_seconds', values: '0+60x90 5400x60'}
    promql_expr_test:
      - {expr: *firing, eval_time: 94m}
      - {expr: *firing, eval_time: 98m, exp_samples: [{labels: '{alertname="InvariantsUnchecked"}', value: 1}]}
  - name: InvariantsUnchecked, when the metric is missing
    interval: 1m
    input_series:
      - *paying
      - {series: 'orders_invariant_checked_seconds', values: '0+60x90'}
    promql_expr_test:
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 98m, exp_samples: [{labels: '{alertname="InvariantsUnchecked"}', value: 1}]}
