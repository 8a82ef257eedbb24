name: Official binaries

on:
  schedule:
    - cron: "43 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test-real:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        version: [v8.5, v7.5]  # each at its newest patch release
    env:
      VERSION: ${{ matrix.version }}
      TIUP_MIRRORS: https://tiup-mirrors.pingcap.com
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
      - name: Install HAProxy
        run: |
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends haproxy
      # Three idle stores use about 6 GB, and the runner of a private repository has 8 GB.
      - name: Add swap
        run: |
          sudo fallocate --length 6G "$RUNNER_TEMP/swap"
          sudo chmod 600 "$RUNNER_TEMP/swap"
          sudo mkswap "$RUNNER_TEMP/swap"
          sudo swapon "$RUNNER_TEMP/swap"
      - name: Install TiUP
        run: |
          mkdir -p ~/.tiup/bin
          cd ~/.tiup/bin
          curl --fail --silent --show-error --max-time 300 --remote-name-all \
            "$TIUP_MIRRORS/tiup-linux-amd64.tar.gz" "$TIUP_MIRRORS/root.json"
          tar -xzf tiup-linux-amd64.tar.gz
          pwd >> "$GITHUB_PATH"
      - run: .ci/official-binaries "$VERSION" "$RUNNER_TEMP/binaries"
      - run: make test-real PROGRAMS="$RUNNER_TEMP/binaries"
