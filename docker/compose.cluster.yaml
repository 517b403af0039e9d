# Three brokers of a cluster on one machine, for trying out failover; see docs/operations/cluster.md.
#
#     docker compose -f docker/compose.cluster.yaml up --build --wait
#
# The store is a volume that the brokers share. The brokers have no authentication, so ports are
# published on loopback only.
name: highwater-cluster

x-broker: &broker
  build:
    context: ..
    dockerfile: docker/Dockerfile
  # The cache is the anonymous volume that the image declares for /data.
  volumes:
    - store:/store
  depends_on:
    - etcd
  # The broker gives up on a clean shutdown after 60 seconds.
  stop_grace_period: 70s
  restart: unless-stopped

x-settings: &settings
  HIGHWATER_ETCD: http://etcd:2379
  HIGHWATER_STORE: file:///store
  HIGHWATER_HTTP_LISTEN: ":9644"
  # Clients connect to the address that their listener advertises, so the host and the other
  # services need one listener each. Brokers call each other at the host that INTERNAL advertises.
  KAFKA_LISTENERS: HOST://:9092,INTERNAL://:19092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,INTERNAL:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_LOG_DIRS: /data

services:
  broker-1:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: HOST://127.0.0.1:${BROKER_1_PORT:-9092},INTERNAL://broker-1:19092
    ports:
      - 127.0.0.1:${BROKER_1_PORT:-9092}:9092
      - 127.0.0.1:${METRICS_1_PORT:-9644}:9644

  broker-2:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: HOST://127.0.0.1:${BROKER_2_PORT:-9093},INTERNAL://broker-2:19092
    ports:
      - 127.0.0.1:${BROKER_2_PORT:-9093}:9092
      - 127.0.0.1:${METRICS_2_PORT:-9645}:9644

  broker-3:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: HOST://127.0.0.1:${BROKER_3_PORT:-9094},INTERNAL://broker-3:19092
    ports:
      - 127.0.0.1:${BROKER_3_PORT:-9094}:9092
      - 127.0.0.1:${METRICS_3_PORT:-9646}:9644

  etcd:
    # Not `dockerfile_inline`, which Compose ignores when it builds without BuildKit, as on podman.
    build: etcd
    command:
      - etcd
      - --data-dir=/var/lib/etcd/data
      - --listen-client-urls=http://0.0.0.0:2379
      - --advertise-client-urls=http://etcd:2379
      - --listen-peer-urls=http://127.0.0.1:2380
      - --auto-compaction-retention=1h
    volumes:
      - etcd:/var/lib/etcd
    # This is Docker's default. Without it, podman 4.3 kills etcd at once.
    stop_grace_period: 10s
    restart: unless-stopped

# These two belong together: keep or remove both.
volumes:
  etcd:
  store:
