# Checks every change. For a tag, it also builds the packages, and keeps them with the run.
name: CI

on:
  pull_request:
  push:
    branches: [main]
    tags: ['v*']

permissions:
  contents: read

jobs:
  check:
    # The tests need a whole machine, and Debian's packages of Docker and of the servers that they run.
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Run the checks in Debian 12
        run: >-
          docker run --rm --privileged --cgroupns host --volume "$PWD:/source" --volume /tmp
          --volume /lib/modules:/lib/modules:ro --workdir /source debian:12
          sh -c 'apt-get update -qq && apt-get install -y -qq git &&
          git config --global safe.directory /source && .ci/run'

  package:
    if: github.ref_type == 'tag'
    needs: check
    runs-on: ubuntu-24.04
    # The build host decides which C library the packages need.
    container: debian:12
    timeout-minutes: 120
    strategy:
      matrix:
        architecture: [amd64, arm64]
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: ./dev package --arch ${{ matrix.architecture }}
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ matrix.architecture }}
          path: target/package
          if-no-files-found: error
