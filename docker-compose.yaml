# The lab: three PD members, three TiKV stores, one go-ycsb client. `chaos-console up` starts it, `down` removes it.
#
# Restart policies are disabled because they would hide failures.
# No container has NET_ADMIN: network faults use a helper container in the target's network namespace.
# The TiKV config is passed in an environment variable because bind mounts do not work with a remote Docker engine.
#
# `chaos-console up --profile tidb` sets LAB_DATA=sql-, and starts TiDB in place of go-ycsb. Raw and transactional data must not mix,
# so LAB_DATA prefixes the volumes and the PD alias to keep the two clusters separate.

x-labels: &labels
  chaos-console.allow: "true"
  chaos-console.environment: "lab"
  chaos-console.data: "${LAB_DATA:-raw}"  # "raw" lets the built-in workload replace go-ycsb.

# Compose copies `proxies` from the user's Docker config into every container. The servers would then call each other through
# that proxy, which cannot resolve their names. A service that sets its own `environment` must merge these values into it.
x-no-proxy: &no-proxy
  HTTP_PROXY: ""
  HTTPS_PROXY: ""
  FTP_PROXY: ""
  ALL_PROXY: ""
  http_proxy: ""
  https_proxy: ""
  ftp_proxy: ""
  all_proxy: ""

x-pd: &pd
  image: "${PD_IMAGE:-pingcap/pd:v8.5.8}"
  # All members share an alias because old go-ycsb builds accept only one address.
  networks: { lab: { aliases: ["${LAB_DATA:-}pds"] } }
  environment: *no-proxy
  labels: *labels
  restart: "no"
  stop_grace_period: 30s
  mem_limit: 1g
  healthcheck:
    test: ["CMD-SHELL", "curl -sf http://127.0.0.1:2379/pd/api/v1/ping || bash -c 'exec 3<>/dev/tcp/127.0.0.1/2379'"]
    interval: 5s
    timeout: 3s
    retries: 12
    start_period: 10s

# `chaos-console up` sets TIKV_MEMORY_USAGE_LIMIT to 75% of TIKV_MEMORY.
x-tikv-toml: &tikv-toml |
  memory-usage-limit = "${TIKV_MEMORY_USAGE_LIMIT:-3GB}"
  [storage]
  reserve-space = "0MB"
  reserve-raft-space = "0MB"
  [storage.block-cache]
  capacity = "128MB"
  [raftstore]
  capacity = "4GB"
  [rocksdb]
  max-open-files = 1024
  max-background-jobs = 2
  [rocksdb.defaultcf]
  write-buffer-size = "32MB"
  [rocksdb.writecf]
  write-buffer-size = "32MB"
  [raftdb]
  max-open-files = 1024
  [raft-engine]
  memory-limit = "64MB"
  purge-threshold = "256MB"
  [server]
  grpc-concurrency = 2
  [readpool.unified]
  max-thread-count = 2

x-tikv: &tikv
  image: "${TIKV_IMAGE:-pingcap/tikv:v8.5.8}"
  networks: [lab]
  labels: *labels
  restart: "no"
  stop_grace_period: 30s
  # An official release uses about 1.9 GB when idle: docs/reference/platforms.md#memory.
  mem_limit: "${TIKV_MEMORY:-4g}"
  cpus: "${TIKV_CPUS:-1.5}"  # set to 0 without a CPU cgroup controller (common with rootless Docker)
  # Enough for max-open-files above. Set NOFILE=1000000 if the Docker engine allows it.
  ulimits: { nofile: "${NOFILE:-20000}" }
  entrypoint: ["/bin/sh", "-c"]
  command:
    - >-
      printf '%s' "$$TIKV_TOML" > /tmp/tikv.toml && exec /tikv-server
      --addr=0.0.0.0:20160 --advertise-addr=$$NAME:20160
      --status-addr=0.0.0.0:20180 --advertise-status-addr=$$NAME:20180
      --data-dir=/data --pd-endpoints=pd0:2379,pd1:2379,pd2:2379 --config=/tmp/tikv.toml --labels=host=$$NAME
  healthcheck:
    test: ["CMD-SHELL", "curl -sf http://127.0.0.1:20180/status || bash -c 'exec 3<>/dev/tcp/127.0.0.1/20180'"]
    interval: 5s
    timeout: 3s
    retries: 24
    start_period: 60s

x-observability: &observability
  profiles: [observability]
  networks: [lab]
  environment: *no-proxy
  restart: "no"
  mem_limit: 256m

services:
  pd0:
    <<: *pd
    command:
      - --name=pd0
      - --data-dir=/data
      - --client-urls=http://0.0.0.0:2379
      - --advertise-client-urls=http://pd0:2379
      - --peer-urls=http://0.0.0.0:2380
      - --advertise-peer-urls=http://pd0:2380
      - --initial-cluster=pd0=http://pd0:2380,pd1=http://pd1:2380,pd2=http://pd2:2380
    volumes: ["${LAB_DATA:-}pd0:/data"]
    ports: ["127.0.0.1:${PD0_PORT:-2379}:2379"]
  pd1:
    <<: *pd
    command:
      - --name=pd1
      - --data-dir=/data
      - --client-urls=http://0.0.0.0:2379
      - --advertise-client-urls=http://pd1:2379
      - --peer-urls=http://0.0.0.0:2380
      - --advertise-peer-urls=http://pd1:2380
      - --initial-cluster=pd0=http://pd0:2380,pd1=http://pd1:2380,pd2=http://pd2:2380
    volumes: ["${LAB_DATA:-}pd1:/data"]
    ports: ["127.0.0.1:${PD1_PORT:-22379}:2379"]
  pd2:
    <<: *pd
    command:
      - --name=pd2
      - --data-dir=/data
      - --client-urls=http://0.0.0.0:2379
      - --advertise-client-urls=http://pd2:2379
      - --peer-urls=http://0.0.0.0:2380
      - --advertise-peer-urls=http://pd2:2380
      - --initial-cluster=pd0=http://pd0:2380,pd1=http://pd1:2380,pd2=http://pd2:2380
    volumes: ["${LAB_DATA:-}pd2:/data"]
    ports: ["127.0.0.1:${PD2_PORT:-32379}:2379"]

  tikv0:
    <<: *tikv
    environment: { <<: *no-proxy, NAME: tikv0, TIKV_TOML: *tikv-toml }
    depends_on: [pd0, pd1, pd2]
    volumes: ["${LAB_DATA:-}tikv0:/data"]
    ports: ["127.0.0.1:${TIKV0_STATUS_PORT:-20180}:20180", "127.0.0.1:${TIKV0_PORT:-20160}:20160"]
  tikv1:
    <<: *tikv
    environment: { <<: *no-proxy, NAME: tikv1, TIKV_TOML: *tikv-toml }
    depends_on: [pd0, pd1, pd2]
    volumes: ["${LAB_DATA:-}tikv1:/data"]
    ports: ["127.0.0.1:${TIKV1_STATUS_PORT:-21180}:20180", "127.0.0.1:${TIKV1_PORT:-21160}:20160"]
  tikv2:
    <<: *tikv
    environment: { <<: *no-proxy, NAME: tikv2, TIKV_TOML: *tikv-toml }
    depends_on: [pd0, pd1, pd2]
    volumes: ["${LAB_DATA:-}tikv2:/data"]
    ports: ["127.0.0.1:${TIKV2_STATUS_PORT:-22180}:20180", "127.0.0.1:${TIKV2_PORT:-22160}:20160"]

  ycsb:
    # Upstream has no version tags. Set YCSB_IMAGE to pin a digest.
    image: "${YCSB_IMAGE:-pingcap/go-ycsb:latest}"
    networks: [lab]
    labels: *labels
    restart: "no"
    mem_limit: 512m
    depends_on: [tikv0, tikv1, tikv2]
    environment:
      <<: *no-proxy
      # Batching is disabled because some builds never reconnect to a restarted store when it is on.
      # An encoded region boundary separates raw keys only by their first 8 bytes, and old builds ignore `keyprefix`.
      # `u:user` leaves two digits, in which ordered keys differ, but hashed ones hardly do.
      COMMON: >-
        -p tikv.pd=pds:2379 -p tikv.type=raw -p tikv.conncount=4 -p recordcount=20000
        -p threadcount=16 -p requestdistribution=uniform -p silence=false -p measurement.interval=1
        -p tikv.batchsize=0 -p table=u -p insertorder=ordered
      TARGET: "${YCSB_TARGET:-2000}"
    entrypoint: ["/bin/sh", "-c"]
    # go-ycsb exits if it starts before PD has a leader.
    command:
      - >-
        until /go-ycsb load tikv -P /workloads/workloada $$COMMON; do sleep 2; done;
        exec /go-ycsb run tikv -P /workloads/workloada $$COMMON -p operationcount=2000000000 -p target=$$TARGET

  tidb0:
    image: "${TIDB_IMAGE:-pingcap/tidb:v8.5.8}"
    profiles: [tidb]
    networks: [lab]
    environment: *no-proxy
    labels: *labels
    restart: "no"
    stop_grace_period: 30s
    mem_limit: "${TIDB_MEMORY:-4g}"
    # TiDB exits if no store is up within about 40s.
    depends_on:
      tikv0: { condition: service_healthy }
      tikv1: { condition: service_healthy }
      tikv2: { condition: service_healthy }
    entrypoint: ["/bin/sh", "-c"]
    command:
      - >-
        echo 'enable-telemetry = false' > /tmp/tidb.toml && exec /tidb-server
        --store=tikv --path=sql-pds:2379 --advertise-address=tidb0 --config=/tmp/tidb.toml
    ports: ["127.0.0.1:${TIDB_PORT:-4000}:4000", "127.0.0.1:${TIDB_STATUS_PORT:-10080}:10080"]

  # `--profile observability` (see docs/reference/alerts.md). Each build adds config files to a pinned image.
  prometheus:
    <<: *observability
    build: { context: "${OBSERVABILITY:-./console/extras/watch/observability}", target: prometheus }
    mem_limit: 512m
    extra_hosts: ["host.docker.internal:host-gateway"]
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]
  grafana:
    <<: *observability
    build: { context: "${OBSERVABILITY:-./console/extras/watch/observability}", target: grafana }
    environment:
      <<: *no-proxy
      # Access is anonymous and read-only. Login is disabled, so there is no password to guess.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_AUTH_BASIC_ENABLED: "false"
      GF_USERS_VIEWERS_CAN_EDIT: "true"  # lets viewers explore logs, but not save changes
      GF_ANALYTICS_REPORTING_ENABLED: "false"
    ports: ["127.0.0.1:${GRAFANA_PORT:-3000}:3000"]
  loki:
    <<: *observability
    build: { context: "${OBSERVABILITY:-./console/extras/watch/observability}", target: loki }
    ports: ["127.0.0.1:${LOKI_PORT:-3100}:3100"]
  alloy:
    <<: *observability
    build: { context: "${OBSERVABILITY:-./console/extras/watch/observability}", target: alloy }
    command: run --storage.path=/var/lib/alloy/data --disable-reporting /etc/alloy/config.alloy
    environment: { <<: *no-proxy, PROJECT: "${COMPOSE_PROJECT_NAME:-chaos-console}" }
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock:ro
      - "${CONSOLE_DATA:-console-data}:/console:ro"
  traefik:
    <<: *observability
    build: { context: "${OBSERVABILITY:-./console/extras/watch/observability}", target: traefik }
    environment: { <<: *no-proxy, DOMAIN: "${DOMAIN:-localhost}", TRAEFIK_USERS: "${TRAEFIK_USERS:-}" }
    extra_hosts: ["host.docker.internal:host-gateway"]
    volumes: ["acme:/acme"]
    ports:
      - "${PUBLIC_ADDRESS:-127.0.0.1}:${HTTP_PORT:-8080}:80"
      - "${PUBLIC_ADDRESS:-127.0.0.1}:${HTTPS_PORT:-8443}:443"
  vault:
    <<: *observability
    # Dev mode, for testing `vault:PATH#KEY`: in-memory storage and a public root token. Vault logs that token, so it
    # must never be the user's VAULT_TOKEN.
    image: hashicorp/vault:1.18.3
    command: server -dev -dev-listen-address=0.0.0.0:8200
    environment: { <<: *no-proxy, VAULT_DEV_ROOT_TOKEN_ID: chaos-console, SKIP_SETCAP: "1" }
    ports: ["127.0.0.1:${VAULT_PORT:-8200}:8200"]

networks:
  lab: {}

volumes:
  pd0: {}
  pd1: {}
  pd2: {}
  tikv0: {}
  tikv1: {}
  tikv2: {}
  sql-pd0: {}
  sql-pd1: {}
  sql-pd2: {}
  sql-tikv0: {}
  sql-tikv1: {}
  sql-tikv2: {}
  acme: {}
  console-data: {}
