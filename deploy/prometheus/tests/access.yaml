# Tests of the alerts on tokens, issuers and revocations.
rule_files:
  - ../rules.yaml
evaluation_interval: 1m
tests:
  - name: LogdRevocationsFailing
    interval: 1m
    input_series:
      - {series: 'up{cluster="c",job="logd",instance="n1"}', values: '1x40'}
      - {series: 'logd_replica_leader{cluster="c",job="logd",instance="n1"}', values: '1x40'}
      - {series: 'up{cluster="c",job="logproxy",instance="p1"}', values: '1x40'}
      - {series: 'logproxy_ready{cluster="c",job="logproxy",instance="p1"}', values: '1x40'}
      - {series: 'logproxy_revocations_failing{cluster="c",job="logproxy",instance="p1"}', values: '0x10 1x30'}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 11m, exp_samples: []}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LogdRevocationsFailing"}', value: 1}

  - name: LogproxyTokenEndsSoon
    interval: 1m
    input_series:
      - {series: 'up{cluster="c",job="logd",instance="n1"}', values: '1x40'}
      - {series: 'logd_replica_leader{cluster="c",job="logd",instance="n1"}', values: '1x40'}
      - {series: 'up{cluster="c",job="logproxy",instance="p1"}', values: '1x40'}
      - {series: 'logproxy_ready{cluster="c",job="logproxy",instance="p1"}', values: '1x40'}
      - {series: 'logproxy_token_expiry_timestamp_seconds{cluster="c",job="logproxy",instance="p1",principal="shop"}', values: '605400x40'}
      - {series: 'logproxy_token_expiry_timestamp_seconds{cluster="c",job="logproxy",instance="p1",principal="gone"}', values: '0x40'}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 12m, exp_samples: []}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="LogproxyTokenEndsSoon"}', value: 1}

  - name: LogproxyIssuerUnreachable
    interval: 1m
    input_series:
      - {series: 'up{cluster="c",job="logd",instance="n1"}', values: '1x40'}
      - {series: 'logd_replica_leader{cluster="c",job="logd",instance="n1"}', values: '1x40'}
      - {series: 'up{cluster="c",job="logproxy",instance="p1"}', values: '1x40'}
      - {series: 'logproxy_ready{cluster="c",job="logproxy",instance="p1"}', values: '1x40'}
      - {series: 'logproxy_jwt_fetch_failing{cluster="c",job="logproxy",instance="p1",issuer="sso"}', values: '0x2 1x5 0x2 1x30'}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 20m, exp_samples: []}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="LogproxyIssuerUnreachable"}', value: 1}
