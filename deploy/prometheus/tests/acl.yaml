# Tests of the alert about acl policies, for promtool test rules.
rule_files:
  - ../rules.yaml
evaluation_interval: 1m
tests:
  # A change reaches n1 first and n3 last, within 12 minutes. Later n3 misses a change.
  - name: LogdAclPoliciesDiffer
    interval: 1m
    input_series:
      - {series: 'up{cluster="c",job="logd",instance="n1"}', values: '1x70'}
      - {series: 'logd_replica_leader{cluster="c",job="logd",instance="n1"}', values: '1x70'}
      - {series: 'logd_acl_policy_differs{cluster="c",job="logd",instance="n1"}', values: '0x2 1x5 0x60'}
      - {series: 'logd_acl_policy_differs{cluster="c",job="logd",instance="n2"}', values: '0x70'}
      - {series: 'logd_acl_policy_differs{cluster="c",job="logd",instance="n3"}', values: '0x8 1x5 0x15 1x40'}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 14m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 40m, exp_samples: []}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="LogdAclPoliciesDiffer"}', value: 1}
