site_name: Leaseforge
site_dir: build/site
strict: true
hooks: [docs/repository_links.py, docs/site_hooks.py]
extra_css: [site.css]
exclude_docs: |
  *.py
  __pycache__/
not_in_nav: |
  /internals/redis-layout.md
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
plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [engine, worker]
          options:
            docstring_style: null
            extensions: [docs/client_methods.py]
            filters: ["!^_"]
            inherited_members: true
            line_length: 72
            members_order: source
            overloads_only: true
            preload_modules: [leaseforge_worker]
            separate_signature: true
            show_if_no_docstring: true
            show_root_full_path: true
            show_root_heading: true
            show_signature_annotations: true
            show_source: false
markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences:
      custom_fences:
        - name: mermaid
          class: mermaid
  - toc:
      permalink: true
nav:
  - Start:
      - README.md
      - install.md
      - tutorial.md
      - concepts.md
  - Guides:
      - guides/tasks.md
      - guides/client.md
      - guides/workers.md
      - guides/testing.md
      - guides/troubleshooting.md
      - guides/duplicates.md
      - guides/schedules.md
      - guides/steps.md
      - guides/batches.md
      - guides/context.md
      - guides/fairness.md
      - guides/apis.md
      - guides/streams.md
      - guides/frameworks.md
      - guides/http.md
      - guides/migrating.md
  - Operations:
      - operations/demo.md
      - operations/console.md
      - operations/search.md
      - operations/alerts.md
      - operations/tracing.md
      - operations/one-machine.md
      - operations/containers.md
      - operations/kubernetes.md
      - operations/redis.md
      - operations/high-availability.md
      - operations/journal.md
      - operations/security.md
      - operations/backup.md
      - upgrading.md
      - upgrading-from-1.md
      - operations/restart-data-loss.md
      - runbook.md
  - Reference:
      - Python API:
          - reference/python/tasks.md
          - reference/python/steps.md
          - reference/python/client.md
          - reference/python/jobs.md
          - reference/python/worker.md
          - reference/python/testing.md
          - reference/python/django.md
          - reference/python/errors.md
      - Rules and limits:
          - reference/guarantees.md
          - reference/tasks.md
          - reference/client.md
          - reference/workers.md
          - reference/schedules.md
          - reference/steps.md
          - reference/streams.md
          - reference/batches.md
          - reference/fairness.md
          - reference/django.md
          - reference/transactions.md
          - reference/celery.md
          - reference/search.md
          - reference/bulk.md
          - reference/incidents.md
          - reference/access.md
          - reference/redis.md
          - reference/journal.md
      - reference/configuration.md
      - reference/cli.md
      - reference/api.md
      - reference/grpc.md
      - reference/taskforge-forgequeue.md
      - reference/metrics.md
      - reference/events.md
      - reference/spans.md
      - reference/performance.md
      - Changelog: repository/CHANGELOG.md
  - Internals:
      - internals/architecture.md
      - Contributing: repository/CONTRIBUTING.md
