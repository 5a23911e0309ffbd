# Unit tests like alerts.yaml, for alerts that take hours to fire. They use a longer
# evaluation interval.
rule_files: [../rules.yaml]
evaluation_interval: 5m

tests:
  # 300 bytes a minute are 72000 in four hours.
  - name: LogdDiskLowSoon
    interval: 1m
    input_series:
      - {series: 'up{cluster="c",job="logd",instance="n1"}', values: '1x185'}
      - {series: 'logd_replica_leader{cluster="c",job="logd",instance="n1"}', values: '1x185'}
      - {series: 'logd_replica_disk_low{cluster="c",job="logd",instance="n1"}', values: '0x185'}
      - {series: 'logd_replica_disk_reserve_bytes{cluster="c",job="logd",instance="n1"}', values: '1000x185'}
      - {series: 'logd_replica_disk_free_bytes{cluster="c",job="logd",instance="n1"}', values: '100000x60 100000-300x300'}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 60m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 70m, exp_samples: []}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 180m
        exp_samples:
          - {labels: '{alertname="LogdDiskLowSoon"}', value: 1}

  # A rolling upgrade may take six hours.
  - name: LogdVersionsDiffer
    interval: 1m
    input_series:
      - {series: 'up{cluster="c",job="logd",instance="n1"}', values: '1x505'}
      - {series: 'logd_replica_leader{cluster="c",job="logd",instance="n1"}', values: '1x505'}
      - {series: 'logd_build_info{cluster="c",job="logd",instance="n1",version="v1"}', values: '1x505'}
      - {series: 'logd_build_info{cluster="c",job="logd",instance="n2",version="v1"}', values: '1x100 stale'}
      - {series: 'logd_build_info{cluster="c",job="logd",instance="n2",version="v2"}', values: '_x101 1x900'}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 90m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 400m, exp_samples: []}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 500m
        exp_samples:
          - {labels: '{alertname="LogdVersionsDiffer"}', value: 1}

  # 2% of the calls fail. OutOfRange is the caller's mistake and does not count.
  - name: LogproxyErrorsBurnFast
    interval: 1m
    input_series:
      - {series: 'up{cluster="c",job="logd",instance="n1"}', values: '1x125'}
      - {series: 'logd_replica_leader{cluster="c",job="logd",instance="n1"}', values: '1x125'}
      - {series: 'logproxy_requests_total{cluster="c",job="logproxy",instance="p1",code="OK",method="Produce",upstream="node1.a"}', values: '0+1000x200'}
      - {series: 'logproxy_requests_total{cluster="c",job="logproxy",instance="p1",code="Unavailable",method="Produce",upstream="node1.a"}', values: '0x60 0+30x100'}
      - {series: 'logproxy_requests_total{cluster="c",job="logproxy",instance="p1",code="OutOfRange",method="Consume",upstream="none"}', values: '0+500x200'}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 60m, exp_samples: []}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 120m
        exp_samples:
          - {labels: '{alertname="LogproxyErrorsBurnFast"}', value: 1}
          - {labels: '{alertname="LogproxyErrorsBurnSlowly"}', value: 1}

  # 0.8% of the calls fail.
  - name: LogproxyErrorsBurnSlowly
    interval: 1m
    input_series:
      - {series: 'up{cluster="c",job="logd",instance="n1"}', values: '1x485'}
      - {series: 'logd_replica_leader{cluster="c",job="logd",instance="n1"}', values: '1x485'}
      - {series: 'logproxy_requests_total{cluster="c",job="logproxy",instance="p1",code="OK",method="Produce",upstream="node1.a"}', values: '0+1000x600'}
      - {series: 'logproxy_requests_total{cluster="c",job="logproxy",instance="p1",code="Unavailable",method="Produce",upstream="node1.a"}', values: '0x60 0+8x500'}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 60m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 100m, exp_samples: []}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 480m
        exp_samples:
          - {labels: '{alertname="LogproxyErrorsBurnSlowly"}', value: 1}

  - name: LogproxyErrorsBurnFast, and not for an error in ten thousand
    interval: 1m
    input_series:
      - {series: 'up{cluster="c",job="logd",instance="n1"}', values: '1x405'}
      - {series: 'logd_replica_leader{cluster="c",job="logd",instance="n1"}', values: '1x405'}
      - {series: 'logproxy_requests_total{cluster="c",job="logproxy",instance="p1",code="OK",method="Produce",upstream="node1.a"}', values: '0+10000x600'}
      - {series: 'logproxy_requests_total{cluster="c",job="logproxy",instance="p1",code="Unavailable",method="Produce",upstream="node1.a"}', values: '0+1x600'}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 60m, exp_samples: []}
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 400m, exp_samples: []}

  # One client exceeds its rate limits with calls and streams, at a proxy and at a node. p2
  # has no such client, but after two hours it lacks capacity for 3% of its calls.
  - name: LogproxyErrorsBurnFast, and not for a client that is past its rate
    interval: 1m
    input_series:
      - {series: 'up{cluster="c",job="logd",instance="n1"}', values: '1x255'}
      - {series: 'logd_replica_leader{cluster="c",job="logd",instance="n1"}', values: '1x255'}
      - {series: 'logproxy_requests_total{cluster="c",job="logproxy",instance="p1",code="OK",method="Produce",upstream="node1.a"}', values: '0+600x255'}
      - {series: 'logproxy_requests_total{cluster="c",job="logproxy",instance="p1",code="ResourceExhausted",method="Produce",upstream="none"}', values: '0+300x255'}
      - {series: 'logproxy_requests_total{cluster="c",job="logproxy",instance="p1",code="ResourceExhausted",method="Produce",upstream="node1.a"}', values: '0+200x255'}
      - {series: 'logproxy_requests_total{cluster="c",job="logproxy",instance="p1",code="ResourceExhausted",method="ProduceStream",upstream="none"}', values: '0+100x255'}
      - {series: 'logproxy_requests_past_rate_total{cluster="c",job="logproxy",instance="p1",method="Produce"}', values: '0+500x255'}
      - {series: 'logproxy_requests_past_rate_total{cluster="c",job="logproxy",instance="p1",method="ProduceStream"}', values: '0+100x255'}
      - {series: 'logproxy_requests_total{cluster="c",job="logproxy",instance="p2",code="OK",method="Produce",upstream="node1.a"}', values: '0+600x255'}
      - {series: 'logproxy_requests_total{cluster="c",job="logproxy",instance="p2",code="ResourceExhausted",method="Produce",upstream="none"}', values: '0x120 0+36x135'}
      - {series: 'logproxy_requests_past_rate_total{cluster="c",job="logproxy",instance="p2",method="Produce"}', values: '0x255'}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 90m, exp_samples: []}
      - {expr: 'job:logproxy_request_errors:ratio_rate5m', eval_time: 90m, exp_samples: [{labels: 'job:logproxy_request_errors:ratio_rate5m{cluster="c",job="logproxy"}', value: 0}]}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 250m
        exp_samples:
          - {labels: '{alertname="LogproxyErrorsBurnFast"}', value: 1}
          - {labels: '{alertname="LogproxyErrorsBurnSlowly"}', value: 1}
