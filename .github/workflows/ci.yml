name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      # It installs the Kubernetes API server and the newest Python.
      - uses: mamba-org/setup-micromamba@v2
      # As root, because the tests of faults need control groups, nftables and mounts.
      - run: sudo env "PATH=$PATH" GITHUB_ACTIONS=true .ci/run

  macos:
    runs-on: macos-15
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version: "3.13"
      - run: make .venv/dev.stamp
      - run: .venv/bin/python -m pytest -m "" tests/cli/test_macos.py
