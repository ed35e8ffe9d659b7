# Rule tests for promtool. Each case starts healthy, and then only the alert under test fires.
# Job "other" is a healthy shop that must neither hide the alert of job "shop" nor share it.
rule_files: [../alerts.yml]
evaluation_interval: 1m
tests:
  - name: DatabaseCaughtDuplicates
    interval: 1m
    input_series:
      - &checked {series: 'orders_invariant_checked_seconds{job="shop"}', values: '0+60x150'}
      - &paying {series: 'orders_paying_age_seconds{job="shop"}', values: '5x150'}
      - {series: 'orders_placements_total{job="shop",outcome="duplicate"}', values: '0x89 1 2 7x60'}
      - &placed {series: 'orders_placements_total{job="shop",outcome="created"}', values: '0+60x150'}
      - &otherChecked {series: 'orders_invariant_checked_seconds{job="other"}', values: '0+60x150'}
      - &otherPaying {series: 'orders_paying_age_seconds{job="other"}', values: '5x150'}
      - {series: 'orders_placements_total{job="other",outcome="duplicate"}', values: '0x80 2x70'}
    promql_expr_test:
      - {expr: &firing 'count by (alertname, job) (ALERTS{alertstate="firing"})', eval_time: 90m}
      - {expr: *firing, eval_time: 95m, exp_samples: [{labels: '{job="shop",alertname="DatabaseCaughtDuplicates"}', value: 1}]}
  - name: PaymentsStuck
    interval: 1m
    input_series:
      - *checked
      - {series: 'orders_paying_age_seconds{job="shop"}', values: '5x90 0+60x60'}
      - *placed
      - *otherChecked
      - *otherPaying
    promql_expr_test:
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 110m, exp_samples: [{labels: '{job="shop",alertname="PaymentsStuck"}', value: 1}]}
  - name: PaymentsStuck, when the metric is missing
    interval: 1m
    input_series:
      - *checked
      - {series: 'orders_paying_age_seconds{job="shop"}', values: '5x90'}
      - *placed
      - *otherChecked
      - *otherPaying
    promql_expr_test:
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 98m, exp_samples: [{labels: '{job="shop",alertname="PaymentsStuck"}', value: 1}]}
  - name: InvariantBroken
    interval: 1m
    input_series:
      - *checked
      - *paying
      - {series: 'orders_invariant_violations{job="shop",invariant="key_twice"}', values: '0x90 1x60'}
      - {series: 'orders_invariant_violations{job="shop",invariant="stock_adrift"}', values: '0x150'}
      - *placed
      - *otherChecked
      - *otherPaying
    promql_expr_test:
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 91m, exp_samples: [{labels: '{job="shop",alertname="InvariantBroken"}', value: 1}]}
  - name: InvariantsUnchecked, when the checks have stopped
    interval: 1m
    input_series:
      - *paying
      - {series: 'orders_invariant_checked_seconds{job="shop"}', values: '0+60x90 5400x60'}
      - *placed
      - *otherChecked
      - *otherPaying
    promql_expr_test:
      - {expr: *firing, eval_time: 94m}
      - {expr: *firing, eval_time: 98m, exp_samples: [{labels: '{job="shop",alertname="InvariantsUnchecked"}', value: 1}]}
  - name: InvariantsUnchecked, when the metric is missing
    interval: 1m
    input_series:
      - *paying
      - {series: 'orders_invariant_checked_seconds{job="shop"}', values: '0+60x90'}
      - *placed
      - *otherChecked
      - *otherPaying
    promql_expr_test:
      - {expr: *firing, eval_time: 90m}
      - {expr: *firing, eval_time: 98m, exp_samples: [{labels: '{job="shop",alertname="InvariantsUnchecked"}', value: 1}]}
  - name: PaymentsStuck and InvariantsUnchecked, when all instances of a job are gone
    interval: 1m
    input_series:
      - {series: 'orders_invariant_checked_seconds{job="shop"}', values: '0+60x90'}
      - {series: 'orders_paying_age_seconds{job="shop"}', values: '5x90'}
      - {series: 'orders_placements_total{job="shop",outcome="created"}', values: '0+60x90'}
      - *otherChecked
      - *otherPaying
    promql_expr_test:
      - {expr: *firing, eval_time: 90m}
      - expr: *firing
        eval_time: 140m
        exp_samples: &gone
          - {labels: '{job="shop",alertname="PaymentsStuck"}', value: 1}
          - {labels: '{job="shop",alertname="InvariantsUnchecked"}', value: 1}
  - name: PaymentsStuck and InvariantsUnchecked, once each when the only job has no database
    interval: 1m
    input_series:
      - *placed
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: *gone}
  - name: PaymentsStuck and InvariantsUnchecked, when no job has ever reported
    interval: 1m
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="PaymentsStuck"}', value: 1}
          - {labels: '{alertname="InvariantsUnchecked"}', value: 1}
