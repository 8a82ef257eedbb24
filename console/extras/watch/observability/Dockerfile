# The configuration of the Compose profile `observability`, an image each: it travels to the engine with the image, so that a
# remote engine works too. After a change: `docker compose --profile observability up -d --build`.

FROM prom/prometheus:v2.53.2 AS prometheus
COPY prometheus.yml rules.yml /etc/prometheus/

FROM grafana/grafana:11.2.0 AS grafana
COPY grafana/datasources.yaml /etc/grafana/provisioning/datasources/
COPY grafana/dashboards.yaml /etc/grafana/provisioning/dashboards/
COPY grafana/dashboard.json /etc/grafana/dashboards/

FROM grafana/loki:3.1.1 AS loki
COPY loki.yaml /etc/loki/local-config.yaml

FROM grafana/alloy:v1.8.1 AS alloy
COPY config.alloy /etc/alloy/

FROM traefik:v3.3.4 AS traefik
COPY traefik.yml /etc/traefik/
COPY traefik-routes.yml /etc/traefik/routes/
