# Three nodes, a gateway proxy and a client that produces and counts records, for
# docker-compose 1.29 or later. ./up first creates the images, the certificates and the
# gossip key. See docs/ops/docker.md.

x-hardened: &hardened
  restart: unless-stopped
  stop_grace_period: 45s # longer than drain_timeout
  # The image's user is 65532, which owns the volumes. The programs write only to a node's
  # volume, so the containers have no /tmp.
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

  gateway:
    <<: *hardened
    image: ${LOGD_IMAGE:-logd:dev}
    command: [logproxy, agent, -config, /etc/logd/config/proxy.hcl]
    mem_limit: 512m
    # The service's name can resolve to its address on clients, which the nodes cannot reach.
    # The alias exists only on their network.
    environment: { LOGPROXY_GOSSIP_ADVERTISE_ADDRESS: gateway-gossip }
    volumes: ["gateway-tls:/etc/logd/tls:ro", "./config:/etc/logd/config:ro"]
    networks:
      cluster: { aliases: [gateway-gossip] }
      clients: {}
    # A variable that is set but empty selects any free port.
    ports: ["127.0.0.1:${LOGD_GATEWAY_PORT-8410}:8410", "127.0.0.1:${LOGD_GATEWAY_ADMIN_PORT-8412}:8412"]
    healthcheck:
      test: [CMD, logproxy, wait, -timeout, "0"]
      interval: 5s
      timeout: 10s
      retries: 3
      start_period: 60s

  # A naive client, which can reach only the gateway. Watch it with `docker-compose logs -f demo`.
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
  # Each service gets only its own secrets. No volume holds the CA's key.
  node1-tls: {}
  node2-tls: {}
  node3-tls: {}
  gateway-tls: {}
  client-tls: {}
  operator-tls: {}
