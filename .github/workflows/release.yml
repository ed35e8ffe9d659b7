# Publishes the archives and Debian packages of redlock as a GitHub release.
name: Release

on:
  push:
    tags: ["v*"] # * does not match a slash, so the tags of nested modules start nothing

permissions: {}

concurrency:
  group: release-${{ github.ref }}

jobs:
  publish:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write # creates the release
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: stable # go.mod names the oldest Go, which may lack security fixes
          check-latest: true
          cache: false # build releases only from verified sources
      - run: sudo apt-get update && sudo apt-get install --yes redis-server unzip
      - run: bash .ci/package publish
        env:
          GITHUB_TOKEN: ${{ github.token }}
          GORELEASER_CURRENT_TAG: ${{ github.ref_name }}
