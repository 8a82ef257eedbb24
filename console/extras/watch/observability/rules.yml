groups:
  - name: cluster
    rules:
      - alert: MajorityLost
        expr: chaos_console_level == 3
        labels: { severity: critical }
        annotations: { summary: "PD or a region has lost quorum" }
      - alert: CriticalIncident
        expr: chaos_console_incidents{severity="critical"} > 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "{{ $value }} critical incidents are ongoing; `chaos-console incidents` explains them" }
      - alert: PDWithoutLeader
        expr: max(etcd_server_has_leader{job="pd"}) == 0
        for: 15s
        labels: { severity: critical }
        annotations: { summary: "No PD member sees a leader" }
      - alert: StoreNotScraped
        expr: up{job="tikv"} == 0
        for: 30s
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} status port is unreachable" }
      - alert: RegionsShortOfReplicas
        expr: max(pd_regions_status{type=~"miss-peer-region-count|down-peer-region-count"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $value }} regions have been under-replicated for five minutes" }
      - alert: StoreNearlyFull
        expr: tikv_store_size_bytes{type="available"} / ignoring(type) tikv_store_size_bytes{type="capacity"} < 0.1
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has less than 10% free disk space" }

  - name: console
    rules:
      - alert: WatchGone
        expr: up{job="console"} == 0 or absent(up{job="console"})
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "Monitoring is down: `chaos-console watch` is not scraped" }
      - alert: WatchBlind
        expr: chaos_console_level == -1
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "`watch` cannot observe the cluster" }
      - alert: FaultForgotten
        expr: chaos_console_injections > 0
        for: 15m  # none is meant to last longer than ten minutes
        labels: { severity: warning }
        annotations: { summary: "{{ $value }} injected faults are still active" }
      - alert: AlertsDoNotArrive
        expr: chaos_console_route_up == 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "The route {{ $labels.route }} is failing to deliver alerts" }
      - alert: WatchLate
        expr: chaos_console_loop_lag_seconds > 1
        for: 2m
        labels: { severity: info }
        annotations: { summary: "`watch` is CPU-starved; detection is delayed" }
      - alert: AnswersLate
        expr: quantile_over_time(0.99, chaos_console_poll_seconds[10m]) > 0.5
        for: 5m
        labels: { severity: info }
        annotations: { summary: "{{ $labels.name }} exceeds the 500ms response time target" }
