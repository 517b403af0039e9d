# Highwater with daily backups, Prometheus and Grafana; see docs/operations/monitoring.md.
#
#     docker compose -f docker/compose.yaml up --build --detach
#
# The broker and Prometheus have no authentication, so ports are published on loopback only.
name: highwater

services:
  highwater:
    build: &image
      context: ..
      dockerfile: docker/Dockerfile
    environment:
      # Clients connect to the address that their listener advertises, so the host and the other
      # services need one listener each.
      KAFKA_LISTENERS: HOST://:9092,INTERNAL://:19092
      KAFKA_ADVERTISED_LISTENERS: HOST://127.0.0.1:${BROKER_PORT:-9092},INTERNAL://highwater:19092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,INTERNAL:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
      KAFKA_LOG_DIRS: /data
      HIGHWATER_HTTP_LISTEN: ":9644"
      HIGHWATER_GATEWAY_LISTEN: ":8082"
      # A published port does not arrive on loopback, so the check against DNS rebinding needs this.
      HIGHWATER_GATEWAY_ALLOWED_HOSTS: highwater
      HIGHWATER_BACKUP_DIR: /backups
    ports:
      - 127.0.0.1:${BROKER_PORT:-9092}:9092
      - 127.0.0.1:${METRICS_PORT:-9644}:9644
      - 127.0.0.1:${GATEWAY_PORT:-8082}:8082
    volumes:
      - highwater:/data
      - ${BACKUP_VOLUME:-backups}:/backups:ro
    # The broker gives up on a clean shutdown after 60 seconds.
    stop_grace_period: 70s
    restart: unless-stopped

  backup:
    build: *image
    entrypoint: [highwater, backup, /backups, --data-dir=/data]
    command: ["--keep=${BACKUP_KEEP:-7}", "--every=${BACKUP_EVERY:-24h}"]
    init: true
    healthcheck:
      disable: true
    volumes:
      - highwater:/data:ro
      - ${BACKUP_VOLUME:-backups}:/backups
    depends_on:
      highwater:
        condition: service_healthy
    restart: unless-stopped

  prometheus:
    image: docker.io/prom/prometheus:v3.5.0
    ports:
      - 127.0.0.1:${PROMETHEUS_PORT:-9090}:9090
    volumes:
      - ./prometheus:/etc/prometheus:ro,z
      - prometheus:/prometheus
    restart: unless-stopped

  grafana:
    image: docker.io/grafana/grafana:12.1.0
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_SECURITY_ADMIN_PASSWORD: ${GRAFANA_ADMIN_PASSWORD:-admin}
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/highwater.json
      # Grafana does not contact its vendor.
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES: "false"
      GF_NEWS_NEWS_FEED_ENABLED: "false"
      GF_PLUGINS_PREINSTALL_DISABLED: "true"
      GF_PLUGINS_PUBLIC_KEY_RETRIEVAL_DISABLED: "true"
    ports:
      - 127.0.0.1:${GRAFANA_PORT:-3000}:3000
    volumes:
      - ./grafana/provisioning/datasources:/etc/grafana/provisioning/datasources:ro,z
      - ./grafana/provisioning/dashboards:/etc/grafana/provisioning/dashboards:ro,z
      - ./grafana/dashboards:/etc/grafana/dashboards:ro,z
      - grafana:/var/lib/grafana
    depends_on:
      - prometheus
    restart: unless-stopped

volumes:
  highwater:
  backups:
  prometheus:
  grafana:
