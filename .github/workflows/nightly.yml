name: Long tests
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  make:
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      matrix:
        # A job may take six hours.
        target:
          - advisories demo
          - mutants
          - test-vm
          - test-robustness ARGS='long site current_engine'
          - test-robustness ARGS='crash pause partition packet_loss steady_state overload security'
          - test-robustness ARGS='engine arrays dependencies shapes priority ssh'
          - test-robustness ARGS='property simulation raft power_loss rolling_upgrade'
    steps:
      - uses: actions/checkout@v4
        with:
          # The tests compare with the commits of releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/make
        with:
          arguments: ${{ matrix.target }}
          cache: ${{ startsWith(matrix.target, 'test-robustness') && 'test' || matrix.target }}
