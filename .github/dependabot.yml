version: 2
updates:
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: weekly
    groups:
      actions:
        patterns: ["*"]
  - package-ecosystem: docker
    directory: /.github/base-images
    schedule:
      interval: weekly
    ignore:
      # A new major version does not open the old volume.
      - dependency-name: postgres
        update-types: ["version-update:semver-major"]
