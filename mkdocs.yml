site_name: Leaseforge
site_dir: build/site
strict: true
hooks: [docs/repository_links.py]
exclude_docs: |
  *.py
  __pycache__/
not_in_nav: |
  /repository/
  /runbook/
validation:
  omitted_files: warn
  unrecognized_links: warn
  anchors: warn
use_directory_urls: false
theme:
  name: material
  font: false
  features: [content.code.copy, navigation.footer, navigation.tabs]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences:
      custom_fences:
        - name: mermaid
          class: mermaid
  - toc:
      permalink: true
nav:
  - Home: README.md
  - Start:
      - Quick start: quickstart.md
      - Migrating from another queue: migrating.md
  - Tasks:
      - Writing tasks: tasks.md
      - Steps: steps.md
      - Schedules: schedules.md
      - Batches: batches.md
      - Fairness: fairness.md
  - Enqueue:
      - Python client: client.md
      - Web frameworks: frameworks.md
      - Control API: api.md
      - gRPC: grpc.md
      - Command line: cli.md
  - Operate:
      - Console: console.md
      - Search: search.md
      - Incidents and alerts: alerts.md
      - Tracing: tracing.md
      - Runbook: runbook.md
  - Deploy:
      - One machine: one-machine.md
      - Containers: containers.md
      - Kubernetes: kubernetes.md
      - Redis in production: redis.md
      - Postgres journal: journal.md
      - Security: security.md
      - Upgrade and backup: upgrading.md
  - Reference:
      - Guarantees: guarantees.md
      - Performance: performance.md
      - Configuration: configuration.md
      - Metrics: metrics.md
      - Log events: events.md
      - Redis layout: redis-layout.md
  - Contributing:
      - Architecture: architecture.md
      - Contributing: repository/CONTRIBUTING.md
      - Changelog: repository/CHANGELOG.md
