site_name: Leaseforge
site_dir: build/site
strict: true
hooks: [docs/repository_links.py]
exclude_docs: |
  *.py
  __pycache__/
not_in_nav: |
  /decisions/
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
      - Five-minute tour: tour.md
      - Install: install.md
      - Quick start: quickstart.md
      - Coming from another queue: coming-from.md
  - Tasks:
      - Writing tasks: tasks.md
      - Schedules: schedules.md
      - Batches: batches.md
      - Fairness: fairness.md
      - Testing: testing.md
  - Enqueue:
      - Python client: client.md
      - Web frameworks: frameworks.md
      - Control API: api.md
      - gRPC: grpc.md
      - Command line: cli.md
  - Operate:
      - Console: console.md
      - Search: search.md
      - Incidents: incidents.md
      - Alerts: alerts.md
      - Tracing: tracing.md
      - Runbook: runbook.md
  - Deploy:
      - One machine: one-machine.md
      - Containers: containers.md
      - Kubernetes: kubernetes.md
      - Redis in production: redis.md
      - Behind a proxy: behind-a-proxy.md
      - Postgres journal: journal.md
      - Upgrading: upgrading.md
  - Security:
      - Security: security.md
      - Single sign-on: single-sign-on.md
  - Concepts:
      - How it works: how-it-works.md
      - Guarantees and failure modes: guarantees.md
      - State machine: state-machine.md
      - Performance: performance.md
  - Reference:
      - Configuration: configuration.md
      - Metrics: metrics.md
      - Log events: events.md
      - Redis layout: redis-layout.md
      - Glossary: glossary.md
  - Contributing:
      - Architecture: architecture.md
      - Contributing: repository/CONTRIBUTING.md
      - Changelog: repository/CHANGELOG.md
