# Every suite, each night and before a release.
name: test-all

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions: {}

jobs:
  test-all:
    name: ${{ matrix.suite }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: read
    strategy:
      fail-fast: false
      matrix:
        suite: [test, test-processes, test-torch, test-references, test-services, test-packages, test-api, test-kind]
    env:
      PYTHON: python3.11
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
          fetch-depth: 0 # releases are built from the history
      - uses: actions/setup-python@e797f83bcb11b83ae66e0230d6156d7c80228e7c # v6.0.0
        with:
          python-version: "3.11"
      - uses: ./.github/actions/cluster-tools
      - if: matrix.suite == 'test-packages'
        run: |
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends wine wine64 binutils-mingw-w64-x86-64
          pipx install uv
      - run: make test-all SUITES=${{ matrix.suite }} ARGS=--without-public-data
