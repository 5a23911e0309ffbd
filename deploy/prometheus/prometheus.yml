# Scrapes nodes, proxies and mirrors. Their admin ports need no client certificate for /metrics. A
# proxy's admin port binds to loopback unless admin.address says otherwise. Rules and
# dashboards rely on the job names, and distinguish clusters by the label cluster.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [rules.yaml]

scrape_configs:
  - job_name: logd
    static_configs:
      - targets: [node1.example.net:8402, node2.example.net:8402, node3.example.net:8402]
        labels: {cluster: example}

  - job_name: logproxy
    static_configs:
      - targets: [proxy1.example.net:8412]
        labels: {cluster: example}

  - job_name: logd-mirror
    static_configs:
      - targets: [] # each mirror's admin_address, such as mirror1.example.net:8422
        labels: {cluster: example}
