# The make targets of .ci/run and some more, in parallel jobs.
name: ci

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions: {}

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    name: Python ${{ matrix.python }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.12", "3.13", "3.14", "3.15"]
    env:
      PYTHON: python${{ matrix.python }}
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: actions/setup-python@e797f83bcb11b83ae66e0230d6156d7c80228e7c # v6.0.0
        with:
          python-version: ${{ matrix.python }}
      - run: make test test-integration
      - run: make lint
      - run: make types
      - run: make verify
      - run: make test-manual
      - run: make demo
      - run: make test-install
      - run: make test-stores
      - run: make test-compile
        if: matrix.python != '3.15' # numba-cuda has no wheel for it

  portable:
    name: ${{ matrix.system }}
    runs-on: ${{ matrix.system }}
    timeout-minutes: 30
    permissions:
      contents: read
    strategy:
      fail-fast: false
      matrix:
        system: [macos-15, macos-15-intel, windows-2025]
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: actions/setup-python@e797f83bcb11b83ae66e0230d6156d7c80228e7c # v6.0.0
        with:
          python-version: "3.13"
      - run: python -m pip install --no-deps --require-hashes --only-binary ":all:" -r requirements/dev.txt
      - run: python -m pip install --no-deps --no-build-isolation .
      - run: python -m pytest tests/portable

  cluster:
    name: ${{ matrix.target }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
    strategy:
      fail-fast: false
      matrix:
        target: [test-refusals, test-torch-quick, test-device, test-crd, test-chart, e2e-smoke]
    env:
      PYTHON: python3.11
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: actions/setup-python@e797f83bcb11b83ae66e0230d6156d7c80228e7c # v6.0.0
        with:
          python-version: "3.11"
      - uses: ./.github/actions/cluster-tools
      - run: make ${{ matrix.target }}

  all-green:
    name: All green
    if: always()
    needs: [test, portable, cluster]
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - run: for result in $RESULTS; do test "$result" = success; done
        env:
          RESULTS: ${{ join(needs.*.result, ' ') }}
