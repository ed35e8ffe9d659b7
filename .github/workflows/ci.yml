# The checks are in .ci/run. This file only provides the machines.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "23 5 * * 1" # only deep, and vuln: advisories appear without a commit
  workflow_dispatch:

permissions:
  contents: read

# A push to a pull request cancels its previous run. Other runs are independent.
concurrency:
  group: ci-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

jobs:
  debian:
    name: ${{ matrix.stage }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        # stress needs a base. deep runs weekly, and when the workflow is started by hand.
        stage: >-
          ${{ fromJSON(github.event_name == 'schedule' && '["deep"]'
          || github.event_name == 'workflow_dispatch' && '["gate", "faults", "deep", "matrix", "mutants", "release", "package"]'
          || github.event_name == 'pull_request' && '["gate", "stress", "faults", "matrix", "mutants", "release", "package"]'
          || '["gate", "faults", "matrix", "mutants", "release", "package"]') }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # the compatibility tests check out the latest release
          persist-credentials: false

      # The stages need Debian, and a dockerd that publishes ports on their own loopback
      # interface. A job's "container" would be given the runner's Docker socket instead.
      #
      #   --privileged      lets .ci/run start dockerd
      #   --cgroupns host   lets it create cgroups, which a namespace's occupied root prevents
      #   --init            reaps orphans, which tests would otherwise see as still running
      #   --shm-size        is for PostgreSQL and Chromium
      #   /var/lib/docker   is a volume because overlayfs cannot be stacked on itself
      #   cp                makes root the owner of the clone, as git requires
      #
      # The image has the oldest supported Go. The stages matrix and package also download the stable one.
      - name: bash .ci/run ${{ matrix.stage }}
        env:
          STAGE: ${{ matrix.stage }}
          BASE: ${{ github.event.pull_request.base.sha }} # empty on main, where every stage runs in full
        run: |
          docker run --rm --privileged --cgroupns host --init --shm-size 1g \
            --volume /var/lib/docker --volume "$PWD:/checkout:ro" --workdir /src --env CI --env BASE \
            golang:1.26-bookworm sh -c "cp -R /checkout/. . && exec bash .ci/run $STAGE"

  short:
    name: short (macOS)
    if: github.event_name != 'schedule'
    runs-on: macos-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: "1.26"
          check-latest: true
      - run: bash .ci/run short

  vuln:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: stable # as for releases; older versions lose their security fixes
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - run: bash .ci/run vuln
