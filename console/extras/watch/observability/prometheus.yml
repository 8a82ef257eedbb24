global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files: [rules.yml]

scrape_configs:
  - job_name: pd
    static_configs:
      - targets: ["pd0:2379", "pd1:2379", "pd2:2379"]
  - job_name: tikv
    static_configs:
      - targets: ["tikv0:20180", "tikv1:20180", "tikv2:20180"]
  # `chaos-console watch --port 9108 --host 172.17.0.1` on the machine of the engine: its bridge, which containers reach.
  - job_name: console
    static_configs:
      - targets: ["host.docker.internal:9108"]
