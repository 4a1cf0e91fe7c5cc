name: Packages
on:
  push:
    tags: ["v*"]
  workflow_dispatch:
permissions:
  contents: read
jobs:
  make:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
        with:
          # The tests compare with the commits of releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/make
        with:
          arguments: clients package
          cache: package
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: dist
          if-no-files-found: error
