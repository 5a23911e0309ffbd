# Made by `go test ./test/monitoring -update`; not to be edited.
groups:
  - name: logd.records
    rules:
      - record: job:logd_records:rate5m
        expr: sum by (cluster, namespace, job) (rate(logd_replica_batch_records_sum[5m]))
      - record: instance:logd_sync_seconds:p99_rate5m
        expr: histogram_quantile(0.99, sum by (cluster, namespace, job, instance, le) (rate(logd_commitlog_sync_seconds_bucket[5m])))
      - record: job:logproxy_request_errors:ratio_rate5m
        expr: ((sum by (cluster, namespace, job) (rate(logproxy_requests_total{code=~"Aborted|DataLoss|DeadlineExceeded|Internal|Unavailable|Unknown",method!~".*Stream|Watch"}[5m])) or 0 * sum by (cluster, namespace, job) (rate(logproxy_requests_total{method!~".*Stream|Watch"}[5m]))) + (sum by (cluster, namespace, job) (clamp_min(sum by (cluster, namespace, job, instance) (rate(logproxy_requests_total{code="ResourceExhausted",method!~".*Stream|Watch"}[5m])) - (sum by (cluster, namespace, job, instance) (rate(logproxy_requests_past_rate_total{method!~".*Stream|Watch"}[5m])) or 0 * sum by (cluster, namespace, job, instance) (rate(logproxy_requests_total{code="ResourceExhausted",method!~".*Stream|Watch"}[5m]))), 0)) or 0 * sum by (cluster, namespace, job) (rate(logproxy_requests_total{method!~".*Stream|Watch"}[5m])))) / sum by (cluster, namespace, job) (rate(logproxy_requests_total{method!~".*Stream|Watch"}[5m]))
      - record: job:logproxy_request_errors:ratio_rate30m
        expr: ((sum by (cluster, namespace, job) (rate(logproxy_requests_total{code=~"Aborted|DataLoss|DeadlineExceeded|Internal|Unavailable|Unknown",method!~".*Stream|Watch"}[30m])) or 0 * sum by (cluster, namespace, job) (rate(logproxy_requests_total{method!~".*Stream|Watch"}[30m]))) + (sum by (cluster, namespace, job) (clamp_min(sum by (cluster, namespace, job, instance) (rate(logproxy_requests_total{code="ResourceExhausted",method!~".*Stream|Watch"}[30m])) - (sum by (cluster, namespace, job, instance) (rate(logproxy_requests_past_rate_total{method!~".*Stream|Watch"}[30m])) or 0 * sum by (cluster, namespace, job, instance) (rate(logproxy_requests_total{code="ResourceExhausted",method!~".*Stream|Watch"}[30m]))), 0)) or 0 * sum by (cluster, namespace, job) (rate(logproxy_requests_total{method!~".*Stream|Watch"}[30m])))) / sum by (cluster, namespace, job) (rate(logproxy_requests_total{method!~".*Stream|Watch"}[30m]))
      - record: job:logproxy_request_errors:ratio_rate1h
        expr: ((sum by (cluster, namespace, job) (rate(logproxy_requests_total{code=~"Aborted|DataLoss|DeadlineExceeded|Internal|Unavailable|Unknown",method!~".*Stream|Watch"}[1h])) or 0 * sum by (cluster, namespace, job) (rate(logproxy_requests_total{method!~".*Stream|Watch"}[1h]))) + (sum by (cluster, namespace, job) (clamp_min(sum by (cluster, namespace, job, instance) (rate(logproxy_requests_total{code="ResourceExhausted",method!~".*Stream|Watch"}[1h])) - (sum by (cluster, namespace, job, instance) (rate(logproxy_requests_past_rate_total{method!~".*Stream|Watch"}[1h])) or 0 * sum by (cluster, namespace, job, instance) (rate(logproxy_requests_total{code="ResourceExhausted",method!~".*Stream|Watch"}[1h]))), 0)) or 0 * sum by (cluster, namespace, job) (rate(logproxy_requests_total{method!~".*Stream|Watch"}[1h])))) / sum by (cluster, namespace, job) (rate(logproxy_requests_total{method!~".*Stream|Watch"}[1h]))
      - record: job:logproxy_request_errors:ratio_rate6h
        expr: ((sum by (cluster, namespace, job) (rate(logproxy_requests_total{code=~"Aborted|DataLoss|DeadlineExceeded|Internal|Unavailable|Unknown",method!~".*Stream|Watch"}[6h])) or 0 * sum by (cluster, namespace, job) (rate(logproxy_requests_total{method!~".*Stream|Watch"}[6h]))) + (sum by (cluster, namespace, job) (clamp_min(sum by (cluster, namespace, job, instance) (rate(logproxy_requests_total{code="ResourceExhausted",method!~".*Stream|Watch"}[6h])) - (sum by (cluster, namespace, job, instance) (rate(logproxy_requests_past_rate_total{method!~".*Stream|Watch"}[6h])) or 0 * sum by (cluster, namespace, job, instance) (rate(logproxy_requests_total{code="ResourceExhausted",method!~".*Stream|Watch"}[6h]))), 0)) or 0 * sum by (cluster, namespace, job) (rate(logproxy_requests_total{method!~".*Stream|Watch"}[6h])))) / sum by (cluster, namespace, job) (rate(logproxy_requests_total{method!~".*Stream|Watch"}[6h]))
  - name: logd.alerts
    rules:
      - alert: LogdNotScraped
        expr: absent(up{job=~"(.*/)?logd"})
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: Prometheus scrapes no logd node.
          description: 'No target''s job is logd: nothing else here can be told.'
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdnotscraped
      - alert: LogdNodeDown
        expr: up{job=~"(.*/)?logd"} == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: The node at {{ $labels.instance }} does not answer.
          description: Its admin port cannot be scraped. While a majority of nodes is up the cluster works; one failure fewer can be borne.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdnodedown
      - alert: LogdNoLeader
        expr: max by (cluster, namespace, job) (logd_replica_leader or 0 * up{job=~"(.*/)?logd"}) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: No node of {{ $labels.job }} leads.
          description: For a minute no node could take a record. Produces are held by proxies and then refused; reads of what is there go on.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdnoleader
      - alert: LogdTwoLeaders
        expr: sum by (cluster, namespace, job) (logd_replica_leader) > 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $value }} nodes of {{ $labels.job }} lead.'
          description: 'One cluster cannot have that for a minute: two clusters are scraped as one job, or have been mixed.'
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdtwoleaders
      - alert: LogdLeaderFlaps
        expr: max by (cluster, namespace, job) (increase(logd_replica_leader_changes_total[15m])) >= 1 + max by (cluster, namespace, job) (max_over_time(logd_replica_voters[15m]))
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.job }} changed its leader {{ printf "%.0f" $value }} times in a quarter of an hour.'
          description: That is more than a roll of all voters does. Each change holds produces for some heartbeats. A slow disk, a network that drops packets or a machine without time for the process does it.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdleaderflaps
      - alert: LogdPeerUnhealthy
        expr: logd_peer_healthy == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Server {{ $labels.peer }} is not healthy.
          description: The leader has not heard of it, or it is too far behind, for five minutes. One failure fewer can be borne.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdpeerunhealthy
      - alert: LogdLeaderUnreached
        expr: logd_replica_leader_unreached == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} hears its leader and cannot connect to it.'
          description: A firewall or a wrong address is in the way, and clients may not reach the leader either. When most nodes say so, leadership moves to another node.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdleaderunreached
      - alert: LogdFollowerLags
        expr: min_over_time(logd_peer_lag_entries[10m]) > 1000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Server {{ $labels.peer }} stays {{ $value }} entries behind its leader.
          description: For a quarter of an hour it has not caught up. Should another node fail, produces would wait for it.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdfollowerlags
      - alert: LogdSyncSlow
        expr: instance:logd_sync_seconds:p99_rate5m > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: One fdatasync in a hundred takes {{ $value | humanizeDuration }} at {{ $labels.instance }}.
          description: That is a third of the default heartbeat timeout. Every produce waits for it, and leadership is lost when it grows.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdsyncslow
      - alert: LogdDiskLow
        expr: logd_replica_disk_low == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The disk of {{ $labels.instance }} is below its reserve.
          description: When a majority of nodes is, or the leader, records are refused.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logddisklow
      - alert: LogdDiskLowSoon
        expr: predict_linear(logd_replica_disk_free_bytes[1h], 4 * 3600) < logd_replica_disk_reserve_bytes and logd_replica_disk_low == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The disk of {{ $labels.instance }} will be below its reserve within four hours.
          description: If it goes on as in the last hour, and retention removes nothing before.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logddisklowsoon
      - alert: LogdDiskRefuses
        expr: increase(logd_replica_disk_refused_total[5m]) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} refuses records for want of disk space.'
          description: 'Too many nodes are below their reserve: producers are told no.'
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logddiskrefuses
      - alert: LogdDiskFull
        expr: increase(logd_commitlog_no_space_total[10m]) > 0
        labels:
          severity: critical
        annotations:
          summary: The disk of {{ $labels.instance }} is full.
          description: In spite of the reserve a segment could not be made. The node takes no entries until there is space.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logddiskfull
      - alert: LogdOverloaded
        expr: increase(logd_replica_overloaded_total[5m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} refuses records: too many bytes are in flight.'
          description: More is produced than the nodes can write; proxies try again, and others are told OVERLOADED.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdoverloaded
      - alert: LogdConnectionsRefused
        expr: increase(logd_connections_refused_total{why!="handshake"}[5m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} closes connections: limit {{ $labels.why }}.'
          description: Clients or proxies hold more connections than they may, or somebody opens them and says nothing.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdconnectionsrefused
      - alert: LogdDamageRemains
        expr: logd_commitlog_damaged_entries > 0 or logd_commitlog_damaged_offset_files > 0
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} has damage that is not repaired.'
          description: '{{ $value }} entries or files cannot be read for a quarter of an hour. They are not served; a repair needs a majority that is up.'
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logddamageremains
      - alert: LogdDamageRecurs
        expr: increase(logd_replica_damages_total[1d]) >= 2
        labels:
          severity: warning
        annotations:
          summary: The disk of {{ $labels.instance }} damages what is on it, again.
          description: Damage was found {{ printf "%.0f" $value }} times in a day. It is repaired from the others, but the disk is going.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logddamagerecurs
      - alert: LogdStateDoubted
        expr: logd_replica_state_doubted == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} does not know whether its state is right.'
          description: 'It differs from another''s, and the voters have not said which is right: all of them have to be up.'
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdstatedoubted
      - alert: LogdDiverged
        expr: increase(logd_replica_states_compared_total{result="differ"}[1h]) > 0
        labels:
          severity: critical
        annotations:
          summary: Two nodes of {{ $labels.job }} had different states.
          description: Seen at {{ $labels.instance }}. The one that is not the majority's stops. That is a fault of ours, or of a machine's memory or disk.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logddiverged
      - alert: LogdRetentionPaused
        expr: logd_replica_retention_paused == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Records do not age: the nodes'' clocks disagree.'
          description: The leader at {{ $labels.instance }} removes nothing by age until they are within a minute, and disks fill.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdretentionpaused
      - alert: LogdTopicPinsDisk
        expr: logd_topics_pinned_bytes > 0.8 * logd_topics_room_bytes
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A topic with an age of its own holds {{ $value | humanize1024 }}B at {{ $labels.instance }}.
          description: That is more than 80 % of retain.size or of the disk, and retain cannot free it. When the disk is full, the cluster refuses the records of all topics.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdtopicpinsdisk
      - alert: LogdTopicsNearLimit
        expr: max by (cluster, namespace, job) (logd_topics / logd_topics_limit) >= 0.8 or max by (cluster, namespace, job) (logd_topics_state_bytes / logd_topics_state_limit_bytes) >= 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The topics, cursors and queues of {{ $labels.job }} are at {{ $value | humanizePercentage }} of a limit.
          description: At topics.max the cluster creates no more topics, and with a full state no cursors or queues either. Existing ones keep working.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdtopicsnearlimit
      - alert: LogdTopicBlockFails
        expr: logd_topics_blocks_failing == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The leader at {{ $labels.instance }} cannot apply a topic block.
          description: A declared topic is missing or has another age. The leader's log and page say why.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdtopicblockfails
      - alert: LogdConsumerBehind
        expr: min by (cluster, namespace, job, topic, kind, consumer) (logd_consumer_lag_seconds) > 900 and on (cluster, namespace, job) min by (cluster, namespace, job) (logd_consumers_max_lag_seconds) > 900
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The {{ $labels.kind }} {{ $labels.consumer }} of topic {{ $labels.topic }} is {{ $value | humanizeDuration }} behind.
          description: That is the age of its oldest unfinished record. Retention does not wait for it.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdconsumerbehind
      - alert: LogdDeadLettersGrow
        expr: time() - max by (cluster, namespace, job, topic, consumer) (logd_consumer_last_dead_letter_timestamp_seconds > 0) < 1800
        labels:
          severity: warning
        annotations:
          summary: The queue {{ $labels.consumer }} of topic {{ $labels.topic }} has new dead letters.
          description: It has given up records in the last half hour. They are in the topic {{ $labels.topic }}.dead, and their headers say why.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logddeadlettersgrow
      - alert: LogdGossipMembersMissing
        expr: logd_replica_voters > on (cluster, namespace, job, instance) logd_gossip_members{role="storage",state="alive"}
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Gossip at {{ $labels.instance }} misses nodes.
          description: Raft has {{ $value }} voters; fewer nodes are alive in gossip. One is down, has another gossip key, or 8401 is blocked.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdgossipmembersmissing
      - alert: LogdVersionsDiffer
        expr: count by (cluster, namespace, job) (count by (cluster, namespace, job, version) (logd_build_info)) > 1
        for: 6h
        labels:
          severity: info
        annotations:
          summary: The nodes of {{ $labels.job }} run {{ $value }} versions.
          description: An upgrade has not been finished.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdversionsdiffer
  - name: logd.shared.alerts
    rules:
      - alert: LogdCertificateEndsSoon
        expr: logd_tls_not_after_seconds - time() < 1209600
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: A certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}.
          description: It is the {{ $labels.certificate }} of {{ $labels.setting }}. When it has ended nobody talks to this process.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdcertificateendssoon
      - alert: LogdCertificateEnds
        expr: logd_tls_not_after_seconds - time() < 172800
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: A certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}.
          description: It is the {{ $labels.certificate }} of {{ $labels.setting }}. When it has ended nobody talks to this process.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdcertificateends
      - alert: LogdCertificateReloadFailed
        expr: logd_tls_last_reload_timestamp_seconds{result="failed"} > ignoring (result) logd_tls_last_reload_timestamp_seconds{result="loaded"}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} cannot load the files of {{ $labels.setting }}.'
          description: The certificates from before are in force. A restart would fail.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdcertificatereloadfailed
      - alert: LogdReloadFailed
        expr: logd_config_last_reload_successful == 0 or logproxy_config_last_reload_successful == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} did not take its new configuration.'
          description: The one from before is in force. A restart would fail, or change what the reload may not.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdreloadfailed
      - alert: LogdAclReloadFailed
        expr: logd_acl_reload_failing == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} cannot load its acl files.'
          description: The rules from before are in force. A restart would fail.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdaclreloadfailed
      - alert: LogdGossipCannotJoin
        expr: increase(logd_gossip_join_failures_total[10m]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} finds nobody to gossip with.'
          description: 'For a quarter of an hour attempts to join have failed: nobody is there, or they have another gossip key or cluster name.'
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdgossipcannotjoin
      - alert: LogdGossipUnhealthy
        expr: min_over_time(logd_gossip_health_score[10m]) > 0 or min_over_time(logproxy_gossip_health_score[10m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} is slow in gossip.'
          description: 'Its probes go unanswered or its answers are late: the machine is overloaded, or packets are lost.'
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdgossipunhealthy
      - alert: LogdGossipWithoutUDP
        expr: logd_gossip_udp_silent == 1
        for: 10m
        labels:
          severity: info
        annotations:
          summary: '{{ $labels.instance }} gets no gossip over UDP.'
          description: Members are alive and none of their packets arrive. All goes over TCP, and news takes up to ten seconds.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdgossipwithoutudp
      - alert: LogdFilesNearLimit
        expr: process_open_fds{job=~"(.*/)?(logd|logproxy)"} / process_max_fds > 0.9
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has {{ $value | humanizePercentage }} of its file descriptors open.'
          description: Soon it can take no connection. On a node, it can open no segment.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdfilesnearlimit
      - alert: LogdLogLinesDropped
        expr: increase(logd_log_lines_dropped_total[15m]) > 0 or increase(logproxy_log_lines_dropped_total[15m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} cannot write its log.'
          description: What reads its standard error has ended, hangs or has a full disk. The process goes on, and its log lacks lines.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdloglinesdropped
  - name: logproxy.alerts
    rules:
      - alert: LogproxyDown
        expr: up{job=~"(.*/)?logproxy"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The proxy at {{ $labels.instance }} does not answer.
          description: Its admin port cannot be scraped. The programs beside it can neither write nor read.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logproxydown
      - alert: LogproxyNotReady
        expr: (sum by (cluster, namespace, job, instance) (logproxy_upstream_healthy) or 0 * sum by (cluster, namespace, job, instance) (logproxy_build_info)) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The proxy at {{ $labels.instance }} has no healthy node.
          description: It can serve nothing. It finds no node, or its certificate is refused by all.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logproxynotready
      - alert: LogproxyNoLeader
        expr: (sum by (cluster, namespace, job, instance) (logproxy_upstream_is_leader) or 0 * sum by (cluster, namespace, job, instance) (logproxy_build_info)) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The proxy at {{ $labels.instance }} knows no leader.
          description: Produces are held, and refused when their time is up. When the cluster has a leader, this proxy cannot reach it.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logproxynoleader
      - alert: LogproxyHolds
        expr: increase(logproxy_forward_holds_total[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The proxy at {{ $labels.instance }} holds produces again and again.
          description: For ten minutes its append streams have been interrupted. Clients see pauses.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logproxyholds
      - alert: LogproxyProducesFail
        expr: increase(logproxy_forward_hold_expired_total[5m]) + increase(logproxy_forward_hold_refused_total[5m]) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The proxy at {{ $labels.instance }} tells producers no.
          description: '{{ printf "%.0f" $value }} times in five minutes a produce was held for too long, or there were too many to be held.'
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logproxyproducesfail
      - alert: LogproxyCallsRefused
        expr: increase(logproxy_calls_refused_total[5m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The proxy at {{ $labels.instance }} refuses calls: limit {{ $labels.limit }}.'
          description: More is asked of it than its limits allow.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logproxycallsrefused
      - alert: LogproxyConnectionsRefused
        expr: increase(logproxy_connections_refused_total[5m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The proxy at {{ $labels.instance }} closes connections: limit {{ $labels.limit }}.'
          description: More connections come than its limits allow, or nothing is said on them, or streams are not read.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logproxyconnectionsrefused
      - alert: LogproxyUpstreamUnhealthy
        expr: logproxy_upstream_healthy == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.upstream }} gets nothing from the proxy at {{ $labels.instance }}.
          description: It is down, behind, not ready, or requests fail on it.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logproxyupstreamunhealthy
      - alert: LogproxyFollowerLags
        expr: min_over_time(logproxy_upstream_lag_records[5m]) > 50000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.upstream }} stays {{ $value }} records behind, says the proxy at {{ $labels.instance }}.
          description: At `consume { max_lag }`, by default twice that, it is not read any more.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logproxyfollowerlags
      - alert: LogproxyAlienViews
        expr: increase(logproxy_alien_views_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: The proxy at {{ $labels.instance }} meets nodes of another cluster.
          description: 'It follows one cluster uuid and takes nothing from others: after a recovery or a restore it needs a restart.'
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logproxyalienviews
      - alert: LogproxyStreamNotContinued
        expr: increase(logproxy_forward_stream_resume_failed_total[1h]) > 0
        labels:
          severity: critical
        annotations:
          summary: A node did not go on where another had ended, for the proxy at {{ $labels.instance }}.
          description: The streams were ended instead of showing a gap. That is never usual.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logproxystreamnotcontinued
      - alert: LogproxyStreamsFail
        expr: sum by (cluster, namespace, job, method, code) (rate(logproxy_requests_total{method=~".*Stream",code=~"DataLoss|Internal|Unavailable|Unknown"}[5m])) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Streams of {{ $labels.job }} end with {{ $labels.code }}.
          description: For ten minutes {{ $labels.method }} has kept ending by no doing of its clients.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logproxystreamsfail
      - alert: LogproxyErrorsBurnFast
        expr: job:logproxy_request_errors:ratio_rate1h > 14.4 * 0.001 and job:logproxy_request_errors:ratio_rate5m > 14.4 * 0.001
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: '{{ $value | humanizePercentage }} of the calls through {{ $labels.job }} failed in the last hour.'
          description: At this rate a month's budget of one call in a thousand is used up in two days.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logproxyerrorsburnfast
      - alert: LogproxyErrorsBurnSlowly
        expr: job:logproxy_request_errors:ratio_rate6h > 6 * 0.001 and job:logproxy_request_errors:ratio_rate30m > 6 * 0.001
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value | humanizePercentage }} of the calls through {{ $labels.job }} failed in the last six hours.'
          description: At this rate a month's budget of one call in a thousand is used up in five days.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logproxyerrorsburnslowly
  - name: logd.mirror.alerts
    rules:
      - alert: LogdMirrorDown
        expr: up{job=~"(.*/)?logd-mirror"} == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: The mirror at {{ $labels.instance }} does not answer.
          description: Unless another one runs, the target gets no records.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdmirrordown
      - alert: LogdMirrorStopped
        expr: logd_mirror_stopped_topics > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The mirror at {{ $labels.instance }} has stopped {{ $value }} topics.
          description: They go on only when an operator acts.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdmirrorstopped
      - alert: LogdMirrorBehind
        expr: logd_mirror_ready == 0 and logd_mirror_stopped_topics == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The mirror at {{ $labels.instance }} is behind, or does not reach a cluster.
          description: A takeover without the source would lose more than `max_lag` allows.
          runbook_url: https://github.com/logd-io/logd/blob/main/docs/ops/monitoring.md#logdmirrorbehind
