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
      - Quick start: tutorial.md
      - Migrating from another queue: guides/migrating.md
  - Tasks:
      - Writing tasks: guides/tasks.md
      - Steps: guides/steps.md
      - Schedules: guides/schedules.md
      - Batches: guides/batches.md
      - Fairness: guides/fairness.md
  - Enqueue:
      - Python client: guides/client.md
      - Web frameworks: guides/frameworks.md
      - Control API: reference/api.md
      - gRPC: reference/grpc.md
      - Command line: reference/cli.md
  - Operate:
      - Console: operations/console.md
      - Search: operations/search.md
      - Incidents and alerts: operations/alerts.md
      - Tracing: operations/tracing.md
      - Runbook: runbook.md
  - Deploy:
      - One machine: operations/one-machine.md
      - Containers: operations/containers.md
      - Kubernetes: operations/kubernetes.md
      - Redis in production: operations/redis.md
      - Postgres journal: operations/journal.md
      - Security: operations/security.md
      - Upgrade and backup: upgrading.md
  - Reference:
      - Guarantees: reference/guarantees.md
      - Performance: reference/performance.md
      - Configuration: reference/configuration.md
      - Metrics: reference/metrics.md
      - Log events: reference/events.md
      - Redis layout: internals/redis-layout.md
  - Contributing:
      - Architecture: internals/architecture.md
      - Contributing: repository/CONTRIBUTING.md
      - Changelog: repository/CHANGELOG.md
