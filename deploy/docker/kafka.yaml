# Lets the gateway of compose.yaml serve Kafka's clients. A line in .env turns it on.
# A client continues at the address that its port advertises, so containers and the host need a port each.
services:
  gateway:
    environment:
      LOGPROXY_KAFKA_LISTEN: ":9092=gateway:9092,:19092=localhost:${LOGD_KAFKA_PORT:-9092}"
    ports: ["127.0.0.1:${LOGD_KAFKA_PORT:-9092}:19092"]
