name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ github.event_name == 'schedule' && 180 || 90 }}
    strategy:
      fail-fast: false
      matrix:
        job: >-
          ${{ fromJSON(github.event_name == 'schedule'
          && '["cov", "crash", "simulate", "longest"]'
          || '["quick", "platforms", "thorough-1", "thorough-2"]') }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
      # It installs the Kubernetes API server.
      - uses: mamba-org/setup-micromamba@v3
      # As root, because the tests of faults need control groups, nftables and mounts.
      - run: sudo env "PATH=$PATH" GITHUB_ACTIONS=true .ci/run ${{ matrix.job }}

  # A new user's first run: no root, and PingCAP's unmodified images.
  official-images:
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
      - run: make run ARGS=up
      - name: Kill a store and wait for the verified revert
        run: .venv/bin/chaos-console inject kill tikv1 20s --live --watch
      - name: Show container states and logs
        if: failure()
        run: |
          docker ps --all
          docker ps --all --format '{{.Names}}' | xargs --verbose --no-run-if-empty --max-args=1 docker logs --tail 100
      - if: always()
        run: .venv/bin/chaos-console down

  macos:
    runs-on: macos-15
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
      - run: make .venv/dev.stamp
      - run: .venv/bin/python -m pytest -m "" tests/cli/test_macos.py
