# Runs the checks that are too slow for every change, or whose result changes without one.
name: Nightly

on:
  schedule:
    - cron: '17 3 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        command: [nightly, fuzz, audit]
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          # The tests of upgrades build the last release.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
          init-shell: none
      - name: Run ./dev ${{ matrix.command }} in Debian 12
        run: >-
          docker run --rm --init --privileged --cgroupns host --volume "$PWD:/source" --volume /tmp
          --volume /lib/modules:/lib/modules:ro --volume "$RUNNER_TEMP/fuzz:/root/.cache/swarm-fuzz"
          --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro"
          --env CARGO_INCREMENTAL=0 --workdir /source debian:12
          sh -c 'apt-get update -qq && apt-get install -y -qq git &&
          git config --global safe.directory /source && ./dev ${{ matrix.command }}'
      - if: failure() && matrix.command == 'fuzz'
        uses: actions/upload-artifact@v4
        with:
          name: fuzz-failures
          path: |
            ${{ runner.temp }}/fuzz/failures
            ${{ runner.temp }}/fuzz/*.log
