version: 2
updates:
  # Dependabot updates every module of go.work together. .ci/rehearse checks that its
  # commands leave the tree tidy.
  - package-ecosystem: gomod
    directory: /
    schedule:
      interval: weekly
    commit-message:
      prefix: deps
    groups:
      go:
        patterns: ["*"]
      go-security:
        applies-to: security-updates
        patterns: ["*"]
    ignore:
      # .ci/pin sets the library's version in cmd/redlock-bench and telemetry.
      # The other modules replace this repository's modules with directories.
      - dependency-name: github.com/quorumlock/quorumlock
      - dependency-name: github.com/quorumlock/quorumlock/*

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: weekly
    commit-message:
      prefix: ci
    groups:
      actions:
        patterns: ["*"]
