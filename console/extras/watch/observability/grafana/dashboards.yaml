apiVersion: 1
providers:
  - name: chaos-console
    type: file
    options:
      path: /etc/grafana/dashboards
