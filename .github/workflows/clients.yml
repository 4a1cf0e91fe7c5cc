name: Clients
on:
  push:
    tags: ["v*"]
  schedule:
    - cron: "43 2 * * 1"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  make:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: ./.github/actions/make
        with:
          arguments: clients test-clients
          cache: clients
      - uses: actions/upload-artifact@v4
        with:
          name: clients
          path: dist
          if-no-files-found: error
  start:
    needs: make
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: macos-15, program: macos-arm64, wheel: macosx }
          - { runner: windows-2025, program: windows-amd64.exe, wheel: win_amd64 }
    runs-on: ${{ matrix.runner }}
    defaults:
      run:
        shell: bash
    env:
      PROGRAM: ${{ matrix.program }}
      WHEEL: ${{ matrix.wheel }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: clients
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - name: Start the program
        # An artifact keeps no permissions.
        run: |
          program=$(echo ./goctl-*-"$PROGRAM")
          chmod +x "$program"
          "$program" --version
      - name: Install the wheel, and start its command and its library
        run: |
          python -m pip install godocker-*-"$WHEEL"*.whl
          goctl --version
          goctl help run
          python -c 'import godocker'
