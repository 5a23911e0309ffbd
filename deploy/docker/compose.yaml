# Three nodes, an application with a sidecar, and a gateway proxy with a client, for
# docker-compose 1.29 or later. Start it and apply changes with ./up, which also creates the
# images and the secrets: a plain `docker-compose up` can replace all nodes at once.
# See docs/ops/docker.md.

x-hardened: &hardened
  restart: unless-stopped
  stop_grace_period: 45s # longer than drain_timeout
  # The image's user is 65532, which owns the volumes. The programs write only to their
  # volumes, so the containers have no /tmp.
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  pids_limit: 512
  logging: { driver: json-file, options: { max-size: 10m, max-file: "3" } }

x-node: &node
  <<: *hardened
  image: ${LOGD_IMAGE:-logd:dev}
  command: [logd, agent, -config, /etc/logd/config/node.hcl]
  mem_limit: 512m
  networks: [cluster]
  # A node is healthy when it can serve. Do not kill a node because it is unhealthy for a while.
  healthcheck:
    test: [CMD, logd, wait, -timeout, "0"]
    interval: 5s
    timeout: 10s
    retries: 3
    start_period: 60s

services:
  node1:
    <<: *node
    environment: { LOGD_NAME: node1, LOGD_ADVERTISE_ADDR: node1 }
    volumes: ["node1:/var/lib/logd", "node1-tls:/etc/logd/tls:ro", "./config:/etc/logd/config:ro"]

  node2:
    <<: *node
    environment: { LOGD_NAME: node2, LOGD_ADVERTISE_ADDR: node2 }
    volumes: ["node2:/var/lib/logd", "node2-tls:/etc/logd/tls:ro", "./config:/etc/logd/config:ro"]

  node3:
    <<: *node
    environment: { LOGD_NAME: node3, LOGD_ADVERTISE_ADDR: node3 }
    volumes: ["node3:/var/lib/logd", "node3-tls:/etc/logd/tls:ro", "./config:/etc/logd/config:ro"]

  # An application with a sidecar has three services. This idle one owns their network, as the
  # pause container of a pod does. A container gets a new network when it restarts, so if the
  # program or the sidecar owned it, that restart would cut the other one off.
  shop-network:
    <<: *hardened
    image: ${LOGD_PAUSE_IMAGE:-registry.k8s.io/pause:3.10}
    mem_limit: 16m
    # The program's networks and published ports belong here too.
    networks:
      cluster: { aliases: [shop-gossip] }
      clients: {}

  shop-sidecar:
    <<: *hardened
    image: ${LOGD_IMAGE:-logd:dev}
    command: [logproxy, agent]
    mem_limit: 256m
    network_mode: service:shop-network
    environment:
      LOGPROXY_DATA_DIR: /var/lib/logd/proxy # remembers the cluster across restarts
      LOGPROXY_GOSSIP_RETRY_JOIN: node1:8401,node2:8401,node3:8401
      LOGPROXY_GOSSIP_ADVERTISE_ADDRESS: shop-gossip
      LOGPROXY_GOSSIP_KEY_FILE: /etc/logd/tls/gossip.key
      LOGPROXY_UPSTREAM_TLS_CA_FILE: /etc/logd/tls/ca.pem
      LOGPROXY_UPSTREAM_TLS_CERT_FILE: /etc/logd/tls/shop.pem
      LOGPROXY_UPSTREAM_TLS_KEY_FILE: /etc/logd/tls/shop-key.pem
      LOGPROXY_LISTENER_TOPIC: orders # for calls that name no topic
      LOGPROXY_LISTENER_REQUIRE_HEADER: Logd-Client # keeps out URLs that the program fetches for its users
      LOGPROXY_ADMIN_ADDRESS: 0.0.0.0:8412 # Prometheus scrapes shop-network:8412
      LOGPROXY_LOG_FORMAT: json
    volumes: ["shop-sidecar:/var/lib/logd", "shop-tls:/etc/logd/tls:ro"]
    healthcheck: &proxy-health
      test: [CMD, logproxy, wait, -timeout, "0"]
      interval: 5s
      timeout: 10s
      retries: 3
      start_period: 60s

  # Replace this with your program. It calls 127.0.0.1:8410 in plaintext, and has no secrets.
  shop:
    <<: *hardened
    image: ${LOGD_CLIENT_IMAGE:-logd-client:dev}
    command: [-producers, "2", -rate, "20"]
    mem_limit: 128m
    network_mode: service:shop-network
    depends_on:
      shop-sidecar: { condition: service_healthy }

  # Programs without a sidecar share this proxy, and present a certificate to it.
  gateway:
    <<: *hardened
    image: ${LOGD_IMAGE:-logd:dev}
    command: [logproxy, agent, -config, /etc/logd/config/proxy.hcl]
    mem_limit: 512m
    # The service's name can resolve to its address on clients, which the nodes cannot reach.
    # The alias exists only on their network.
    environment: { LOGPROXY_GOSSIP_ADVERTISE_ADDRESS: gateway-gossip }
    volumes: ["gateway:/var/lib/logd", "gateway-tls:/etc/logd/tls:ro", "./config:/etc/logd/config:ro"]
    networks:
      cluster: { aliases: [gateway-gossip] }
      clients: {}
    # A variable that is set but empty selects any free port.
    ports: ["127.0.0.1:${LOGD_GATEWAY_PORT-8410}:8410", "127.0.0.1:${LOGD_GATEWAY_ADMIN_PORT-8412}:8412"]
    healthcheck: *proxy-health

  # A naive client, which can reach the log only through the gateway. Watch it with `docker-compose logs -f demo`.
  demo:
    <<: *hardened
    image: ${LOGD_CLIENT_IMAGE:-logd-client:dev}
    command: [-producers, "8", -rate, "200"]
    mem_limit: 128m
    depends_on: [gateway]
    environment: &client
      LOGD_ADDR: gateway:8410
      LOGD_CACERT: /etc/logd/tls/ca.pem
      LOGD_CERT: /etc/logd/tls/client.pem
      LOGD_KEY: /etc/logd/tls/client-key.pem
    volumes: ["client-tls:/etc/logd/tls:ro"]
    networks: [clients]

  # The command line, as a client: docker-compose run --rm -T tool logd produce
  tool:
    <<: *hardened
    profiles: [tool]
    restart: "no"
    image: ${LOGD_IMAGE:-logd:dev}
    environment: *client
    volumes: ["client-tls:/etc/logd/tls:ro"]
    networks: [clients]

  # The command line, as an operator with an admin certificate on the nodes' network:
  # docker-compose run --rm -T operator logd members
  operator:
    <<: *hardened
    profiles: [tool]
    restart: "no"
    image: ${LOGD_IMAGE:-logd:dev}
    environment:
      LOGD_ADDR: node1:8400
      LOGD_CACERT: /etc/logd/tls/ca.pem
      LOGD_CERT: /etc/logd/tls/operator.pem
      LOGD_KEY: /etc/logd/tls/operator-key.pem
    volumes: ["operator-tls:/etc/logd/tls:ro"]
    networks: [cluster]

networks:
  cluster: { internal: true } # no outbound traffic; inbound traffic goes through the gateway
  clients: {}

volumes:
  node1: {}
  node2: {}
  node3: {}
  shop-sidecar: {}
  gateway: {}
  # Each service gets only its own secrets. No volume holds the CA's key.
  node1-tls: {}
  node2-tls: {}
  node3-tls: {}
  shop-tls: {}
  gateway-tls: {}
  client-tls: {}
  operator-tls: {}
