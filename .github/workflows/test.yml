name: Tests
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  make:
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      matrix:
        target: [test, lint]
    steps:
      - uses: actions/checkout@v4
        with:
          # The tests compare with the commits of releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/make
        with:
          arguments: ${{ matrix.target }}
          cache: ${{ matrix.target }}
