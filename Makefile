# Every command of this repository; CI calls the same ones. `make help` lists them.
# `run` and `test` install only the locked packages that they need; everything else installs all developer packages.
SHELL := /bin/sh
.DEFAULT_GOAL := help
BIN := .venv/bin
# One file more than cores at a time: much of a test's time is waiting for servers to start and leases to end. Browsers
# wait less. Files keep their order: the long ones are not at the end, where one would run alone.
CORES := $(shell .ci/cores)
PROCESSES ?= $(shell expr $(CORES) + 1)
BROWSERS ?= $(CORES)
# These groups wait most, for failovers and system programs.
test-slow test-system test-long: PROCESSES = $(shell expr $(CORES) + 2)
# Each test is in one of these groups, or has the mark `soak`.
QUICK := not slow and not system
SLOW := slow and not system
parallel = -n $(1) --dist loadfile --no-loadscope-reorder
# $(call pytest,files at a time,marks,folder)
pytest = $(BIN)/pytest -m "$(2) and not soak" $(call parallel,$(1)) $(3)
# They need Podman, so they have their own target.
IMAGE_TESTS := tests/deploy/test_image_build.py tests/deploy/test_compose_containers.py
# It needs Docker or a cluster.
POD_TESTS := tests/deploy/pods/test_pods.py
# They depend on the kind and the version of the Redis server. The soak tests depend on its failovers or its memory.
SERVER_TESTS := $(addprefix tests/,cli cluster engine faults interleavings releases) --ignore tests/engine/celery
SERVER_SOAK_TESTS := tests/cluster tests/faults/test_filling_redis.py
PRODUCT := api auth cli console control engine static templates worker
# They test what programs rely on. The other folders test the repository, deployments, faults and pages in a browser.
PUBLIC_TESTS := $(addprefix tests/,api auth cli console control engine examples releases security worker)
# These helpers only wrap internal calls, so the previous release's tests get today's.
INTERNAL_HELPERS := $(addprefix tests/,support/live_queue.py support/sample_calls.py worker/runner.py)
# In 2.0.0, this test calls an internal function that is gone, and then waits for ever.
HANGING_TESTS := tests/engine/client/test_notifications.py::test_each_end_is_notified
ENGINE ?= docker
VERSION = $(shell sed -n 's/^version = "\(.*\)"/\1/p' pyproject.toml)
# What the tests with the mark `system` need, by the names in .ci/ensure.
PROGRAMS := compose control-plane crd-models faketime kubectl nginx node pgbouncer postgres prometheus redis sentry2 shell-tools traefik
PROGRAMS += django-celery-beat firefox geckodriver redis8 webkit
export UV_NO_PROGRESS := 1
# Modules are compiled at their first import. If Python may not keep them, each start takes three times as long.
export PYTHONDONTWRITEBYTECODE :=

.PHONY: help run test test-slow test-system test-long test-all test-kubernetes test-newest test-oldest check
.PHONY: e2e docs test-pods test-previous screenshots bench bench-peers proto lock build images clean browser programs
.PHONY: matrix matrix-redis matrix-secure matrix-cluster matrix-soak matrix-images
# The groups of tests would take the cores from each other.
.NOTPARALLEL:

help: ## list the commands
	@sed -n 's/^\([a-z0-9-]*\):.*## \(.*\)/  make \1|\2/p' $(MAKEFILE_LIST) | awk -F'|' '{printf "%-18s %s\n", $$1, $$2}'

run: .venv/.installed-run ## start everything: Redis-compatible server, API and console, a worker, a small demo load
	@exec $(BIN)/leaseforge dev

test: .venv/.installed-test browser ## run the quick tests; they need only Python and a browser
	@$(BIN)/python -P tests/quick.py $(ARGS)
	@echo "The slow tests and those with Postgres, nginx and other system programs are separate groups: make test-all"

test-slow: .venv/.installed-dev browser ## run the long and the costly tests: processes, crashes, clusters, most pages and routes
	$(call pytest,$(PROCESSES),$(SLOW))
	$(call pytest,$(BROWSERS),$(SLOW),e2e)

test-system: browser programs ## run the tests that need Postgres, nginx and other system programs (installs them)
	$(call pytest,$(PROCESSES),system)
	$(call pytest,0,system,e2e)

# Quicker than one group after the other: the tests are collected once, and the longest files run beside the others.
test-long: browser programs ## run the tests of test-slow and test-system together
	$(call pytest,$(PROCESSES),(slow or system))
	$(call pytest,$(BROWSERS),(slow or system),e2e)

test-all: test test-long ## run all three groups

test-kubernetes: .venv/.installed-dev ## of test-system, only Kubernetes: apply all manifests to a real kube-apiserver
	@.ci/ensure control-plane crd-models kubectl prometheus traefik
	$(BIN)/pytest tests/deploy/test_kubernetes_*.py

# docs/operations/kubernetes.md explains LEASEFORGE_TEST_CONTEXT, LEASEFORGE_TEST_OVERLAY and LEASEFORGE_TEST_WAIT.
test-pods: .venv/.installed-test $(if $(LEASEFORGE_TEST_CONTEXT),,images) ## run the manifests in real pods, in a new kind cluster (needs Docker)
	@.ci/ensure kubectl $(if $(LEASEFORGE_TEST_CONTEXT),,kind)
	$(BIN)/pytest -s --tb=short $(POD_TESTS)

check: .venv/.installed-dev ## lint, format, types, import rules, templates
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy
	$(BIN)/lint-imports
	$(BIN)/djlint --check --quiet templates
	$(BIN)/djlint --lint --quiet templates

e2e: .venv/.installed-dev browser ## run the browser stories, quick and slow
	$(call pytest,$(BROWSERS),not system,e2e)

docs: .venv/docs/.installed ## build the documentation site in build/site; a broken link is an error
	.venv/docs/bin/properdocs build
	@echo "To read it: .venv/docs/bin/properdocs serve"

screenshots: .venv/.installed-dev browser ## take the pictures in docs/screenshots anew
	$(BIN)/python -m e2e.screenshots

bench: .venv/.installed-dev ## measure this machine; results land in bench/results
	$(BIN)/python -m bench

bench-peers: .venv/.installed-dev .venv/peers/.installed ## compare with BullMQ, Celery, DBOS and eight other queues (needs Node.js and Postgres; ARGS=--help)
	$(BIN)/python -m bench.peers $(ARGS)

matrix: test-oldest matrix-redis matrix-secure matrix-cluster matrix-soak matrix-images ## the long run before a release: test-oldest and the parts below

# matrix-secure and matrix-cluster run the other functional tests on Debian's server.
matrix-redis: export LEASEFORGE_TEST_SERVER = redis
matrix-redis: programs ## on Debian's redis-server: the tests of scripts, stored data, faults and failovers
	$(BIN)/pytest -m "not soak" $(call parallel,$(PROCESSES)) $(SERVER_TESTS)
	$(BIN)/pytest -m soak $(call parallel,$(PROCESSES)) $(SERVER_SOAK_TESTS)

matrix-secure: export LEASEFORGE_TEST_SERVER = secure
matrix-secure: browser programs ## the functional tests with TLS and the shipped Redis users
	$(BIN)/pytest -m "not soak" $(call parallel,$(PROCESSES)) tests/api tests/console tests/control tests/worker \
	    $(addprefix tests/engine/,client features/batches features/schedules features/workers)

matrix-cluster: export LEASEFORGE_TEST_SERVER = cluster
matrix-cluster: browser programs ## the functional tests and the main browser stories on a cluster
	$(BIN)/pytest -m "not soak" $(call parallel,$(PROCESSES)) $(addprefix tests/,api auth cli console control engine model worker)
	$(call pytest,$(BROWSERS),($(QUICK) or main_story),e2e)

matrix-soak: export LEASEFORGE_TEST_SERVER = embedded
matrix-soak: browser programs ## on the embedded server: long runs, further seeds and sizes, the tests of the benchmarks
	@.ci/ensure caddy mariadb
	$(BIN)/pytest -m soak $(call parallel,$(PROCESSES)) $(addprefix --ignore ,$(IMAGE_TESTS) $(POD_TESTS))

matrix-images: programs ## build the images and run them with Compose (installs Podman)
	@.ci/ensure images
	$(BIN)/pytest $(IMAGE_TESTS)

lock: .venv/uv/.installed ## write all lock files in deploy/locks (ARGS=--upgrade takes the newest versions)
	PATH="$(CURDIR)/.venv/uv/bin:$$PATH" .ci/lock $(ARGS)

proto: .venv/.installed-dev ## generate the gRPC code from queue.proto
	$(BIN)/python -m grpc_tools.protoc --proto_path=api --python_out=api --pyi_out=api --grpc_python_out=api \
	    api/leaseforge_api/grpc/queue.proto

build: .venv/.installed-dev ## make the sdist and the wheel in dist/ and try the wheel in a fresh environment
	rm -rf dist
	$(BIN)/python -m build --no-isolation --outdir dist .
	LEASEFORGE_TEST_WHEEL="$$(ls $(CURDIR)/dist/*.whl)" $(BIN)/pytest tests/contracts/test_wheel.py

test-newest: .venv/.installed-dev ## try the wheel with the newest packages that pyproject.toml allows
	LEASEFORGE_TEST_PACKAGES=newest $(BIN)/pytest tests/contracts/test_wheel.py

test-oldest: .venv/.installed-dev ## try the wheel with the oldest packages that pyproject.toml allows
	LEASEFORGE_TEST_PACKAGES=oldest $(BIN)/pytest tests/contracts/test_wheel.py

test-previous: browser programs ## run the tests of the previous release against this code (RELEASE=824cb2de)
	@[ -n "$(RELEASE)" ] || { echo "Name the commit of the release, such as RELEASE=824cb2de." >&2; exit 2; }
	rm -rf build/previous && mkdir -p build/previous
	git archive $(RELEASE) -- . $(addprefix :!,$(PRODUCT)) | tar -x -C build/previous
	ln -s $(addprefix ../../,$(PRODUCT)) build/previous
	tar -c $(INTERNAL_HELPERS) | tar -x -C build/previous
	$(BIN)/python -m tests.releases.imports build/previous
	cd build/previous && ../../$(BIN)/pytest -m "not soak" --continue-on-collection-errors $(call parallel,$(PROCESSES)) \
	    $(addprefix --deselect ,$(HANGING_TESTS)) $(PUBLIC_TESTS)

images: ## build the container images of server and worker (ENGINE=podman for another builder)
	for target in server worker; do \
	    $(ENGINE) build --file deploy/docker/Dockerfile --target $$target --tag leaseforge-$$target:$(VERSION) \
	        --build-arg VERSION=$(VERSION) --build-arg CREATED="$$(date -u +%Y-%m-%dT%H:%M:%SZ)" \
	        --build-arg REVISION="$$(git rev-parse HEAD 2>/dev/null || echo unknown)" . || exit; \
	done

clean: ## remove what tools made (the data of `make run` in .leaseforge stays)
	rm -rf .venv dist build .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache e2e/artifacts
	find . -name __pycache__ -type d -prune -exec rm -rf {} +

programs: .venv/.installed-dev ## install the system programs of `make test-all`, from Debian and conda-forge
	@.ci/ensure $(PROGRAMS)

browser: .venv/.installed-test
	@.ci/ensure browser

.venv/peers/.installed: $(wildcard bench/peers/*.txt) bench/peers/package.json | .venv/.installed-dev
	$(BIN)/python -m venv $(@D)
	$(@D)/bin/pip install --quiet --requirement bench/peers/requirements.txt
	$(@D)/bin/pip install --quiet --upgrade --no-deps --target $(@D)/older-redis --requirement bench/peers/older-redis.txt
	$(@D)/bin/pip install --quiet --upgrade --target $(@D)/dbos --requirement bench/peers/dbos.txt
	cp bench/peers/package.json $(@D)
	npm install --silent --prefix $(@D)
	@touch $@

.venv/uv/.installed: deploy/locks/installer.lock
	$${PYTHON:-python3} -m venv $(@D)
	$(@D)/bin/pip install --quiet --require-hashes --requirement $<
	@touch $@

.venv/docs/.installed: deploy/locks/docs.lock
	$${PYTHON:-python3} -m venv $(@D)
	$(@D)/bin/pip install --quiet --require-hashes --requirement $<
	@touch $@

# Each of these three locks includes the one before it, with the same versions.
.venv/.installed-run: deploy/locks/run.lock pyproject.toml
	@.ci/install $<
	@touch $@

.venv/.installed-test: deploy/locks/test.lock pyproject.toml
	@.ci/install $<
	@touch $@ .venv/.installed-run

.venv/.installed-dev: deploy/locks/dev.lock pyproject.toml
	@.ci/install $<
	@touch $@ .venv/.installed-test .venv/.installed-run
