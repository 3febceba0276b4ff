name: ci
on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  check-and-test:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.13"]
    env:
      CI: "true"
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with:
          python-version: ${{ matrix.python }}
      - run: sudo .ci/ensure faketime nginx pgbouncer postgres prometheus redis
      - run: .ci/run
      - run: make build
      - run: make docs

  matrix:
    if: github.event_name == 'push'
    needs: check-and-test
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    env:
      CI: "true"
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - run: sudo .ci/ensure faketime nginx pgbouncer postgres prometheus redis
      - run: make matrix

  containers:
    if: github.event_name == 'push'
    needs: check-and-test
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    env:
      COMPOSE_FILE: deploy/compose/compose.yaml
      COMPOSE_PROFILES: tracing,monitoring,sso
    steps:
      - uses: actions/checkout@v4
      - run: make images
      - run: deploy/compose/make-secrets
      - run: docker compose up --detach --wait --wait-timeout 300
      - run: curl --fail --silent --show-error http://127.0.0.1:8080/ready
      - run: curl --fail --silent --show-error --retry 30 --retry-all-errors http://127.0.0.1:8180/realms/leaseforge/.well-known/openid-configuration
      - run: docker compose down --timeout 60
      - if: failure()
        run: docker compose logs
