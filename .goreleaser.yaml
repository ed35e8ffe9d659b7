# Packages cmd/redlock. Run it through .ci/package, which selects the root module's tag
# and writes the license files in .licenses/.
version: 2
project_name: redlock

env:
  - GOWORK=off # use the dependency versions that go install would
  - CGO_ENABLED=0

builds:
  - main: ./cmd/redlock
    goos: [linux, darwin, windows]
    goarch: [amd64, arm64]
    flags: [-trimpath]
    ldflags: ["-s -w -X main.releaseVersion=v{{ .Version }}"]
    mod_timestamp: "{{ .CommitTimestamp }}"

archives:
  - name_template: "redlock_{{ .Version }}_{{ .Os }}_{{ .Arch }}"
    formats: [tar.gz]
    format_overrides:
      - goos: windows
        formats: [zip]
    # When root extracts an archive, tar restores the owner.
    builds_info: &root
      owner: root
      group: root
      mtime: "{{ .CommitDate }}"
    files:
      - src: LICENSE
        info: *root
      - src: .licenses/NOTICES
        strip_parent: true
        info: *root

nfpms:
  - formats: [deb]
    file_name_template: "redlock_{{ .Version }}_{{ .Arch }}"
    maintainer: The quorumlock authors <https://github.com/quorumlock/quorumlock/issues>
    homepage: https://github.com/quorumlock/quorumlock
    description: |-
      run commands under a distributed lock on Redis or Valkey
      redlock acquires a lock on a majority of independent servers, runs a command
      while renewing the lock, and releases it. It also checks the servers'
      configuration, and lists and frees locks.
    section: utils
    priority: optional
    bindir: /usr/bin
    recommends: [ca-certificates] # for rediss:// nodes
    mtime: "{{ .CommitDate }}"
    contents:
      - src: .licenses/copyright
        dst: /usr/share/doc/redlock/copyright
        file_info:
          mode: 0644

checksum:
  name_template: checksums.txt

snapshot:
  version_template: "{{ incpatch .Version }}-snapshot.g{{ .ShortCommit }}"

release:
  github:
    owner: quorumlock
    name: quorumlock
  prerelease: auto
  header: See the [upgrade steps](https://github.com/quorumlock/quorumlock/blob/{{ .Tag }}/CHANGELOG.md).

changelog:
  disable: true
