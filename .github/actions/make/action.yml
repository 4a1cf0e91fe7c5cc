name: make
description: Runs make in Debian 12 with cached builds, and saves the logs if it fails.
inputs:
  arguments:
    description: The targets and variables, quoted as in a shell.
    required: true
  cache:
    description: The name of the cache. Jobs that compile with the same profile share one.
    required: true
runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v2
    - uses: actions/setup-node@v4
      with:
        node-version: 26
    - run: sudo install -d -o "$USER" /mnt/godocker
      shell: bash
    - uses: actions/cache@v4
      with:
        key: ${{ inputs.cache }}-${{ hashFiles('rust-toolchain.toml', 'Cargo.*', 'packaging/rocksdb.*', 'packaging/images.sh') }}
        path: |
          /mnt/godocker/bin
          /mnt/godocker/crates
          /mnt/godocker/images
          /mnt/godocker/rocksdb-*
          /mnt/godocker/target*
    - run: .github/in-debian.sh ${{ inputs.arguments }}
      shell: bash
    - name: Prepare the cache
      # Linked programs are large, and each new checkout builds them again.
      run: |
        sudo find /mnt/godocker/target* -type f -path '*/deps/*' ! -name '*.*' -delete
        sudo chown -R "$USER" /mnt/godocker
      shell: bash
    - name: Pack the logs
      if: failure() || cancelled()
      run: >
        sudo tar --create --gzip --ignore-failed-read --file "$RUNNER_TEMP/logs.tar.gz"
        /mnt/godocker/{test-logs,demo/failed/cluster/*.log,docker/*.log,vm/run/*/*.log,vm/state}
        target/{nextest,robustness}
      shell: bash
    - uses: actions/upload-artifact@v4
      if: failure() || cancelled()
      with:
        name: logs-${{ github.job }}-${{ strategy.job-index }}-${{ github.run_attempt }}
        path: ${{ runner.temp }}/logs.tar.gz
        retention-days: 14
