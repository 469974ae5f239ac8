# `make` alone lists what can be made; every target says it in its "##" comment.
.DEFAULT_GOAL := help
.PHONY: help python java browser pgbouncer images install lock demo wheel test test-all test-others test-everyday test-long test-servers test-spark test-versions test-alone test-rust costs soak list-soak endurance newest lint rust-lint rust-tests types release-core bench bench-full papers figures docs docs-check site clean
SHELL := bash

VENV := .venv
BIN := $(VENV)/bin
# The first of these that is new enough.
IS_NEW_ENOUGH := -c 'import sys; sys.exit(sys.version_info < (3, 15))' 2>/dev/null
FOUND = $(shell for each in python3 python3.15; do $$each $(IS_NEW_ENOUGH) && echo $$each && exit; done; echo python3)
# A build without optimisations, such as pyenv's default, takes half as long again. The system's build of the same
# version replaces it, if there is one that can create environments.
UNOPTIMISED := -c 'import sysconfig as s; "--enable-optimizations" in s.get_config_var("CONFIG_ARGS") or print("python" + s.get_python_version())' 2>/dev/null
PYTHON ?= $(shell found=$(FOUND); system=/usr/bin/$$($$found $(UNOPTIMISED)); $$system -c 'import ensurepip' 2>/dev/null && echo $$system || echo $$found)
# The search starts several interpreters, so it runs once, and nested calls of make get its result.
export PYTHON := $(PYTHON)
# Every install takes the locked versions, also the one that maturin starts.
LOCKED := PIP_CONSTRAINT=constraints.txt UV_CONSTRAINT=constraints.txt
# uv installs faster than pip, but does not read pip's configuration. So it is given pip's indexes and certificates.
# The sorting puts those from pip's environment variables last, where they prevail.
FROM_PIP = $(shell PYTHONDONTWRITEBYTECODE= $(BIN)/python -m pip config list 2>/dev/null | LC_ALL=C sort -r | sed -nE -e 's/^(global|install|:env:)\.//' \
	-e 's/^index-url=/UV_DEFAULT_INDEX=/p' -e 's/^extra-index-url=/UV_INDEX=/p' -e 's/^cert=/SSL_CERT_FILE=/p')
INSTALLING = $(LOCKED) VIRTUAL_ENV=$(VENV) UV_SYSTEM_CERTS=1 $(FROM_PIP)
# PySpark has no wheel, and compressing its jars into one would take longer than all the rest.
INSTALL = $(INSTALLING) nice $(BIN)/uv pip install --quiet --config-settings-package pyspark:--build-option=--compression=stored
# Prerequisites are made in their order, also with --jobs: a missing tool is reported before the long build.
ifndef OVERLAP
.NOTPARALLEL:
endif
# Makes the given targets at the same time. Steps with `nice` fill the time in which the longest step leaves a core idle.
TOGETHER = $(MAKE) --jobs --no-print-directory OVERLAP=1
# Without the job server of make, whose jobs would be all that cargo may use.
CARGO := MAKEFLAGS= cargo
# This shortens the builds of the profiles `quick` and `dev`. A wrapper of the user's, such as sccache, prevails.
export RUSTC_WRAPPER ?= $(CURDIR)/.cargo/fewer-passes

# The backend that pyproject.toml names calls maturin.
export MATURIN_NO_MISSING_BUILD_BACKEND_WARNING := 1

# Tests start hundreds of processes, which should find bytecode even where the environment turns it off.
# The threads of NumPy's OpenBLAS would spin in each of them.
# A test that calls make must not inherit the parallel jobs of this one.
TESTING := PYTHONDONTWRITEBYTECODE= OPENBLAS_NUM_THREADS=1 MAKEFLAGS= OVERLAP=
PYTEST := $(TESTING) $(BIN)/python -m pytest
RECORDED = --durations 10 --junit-xml target/reports/$@.xml
# The JVMs of tests end before the optimising compiler pays off, and would spend most of their time loading classes.
# Without that compiler the JVM would keep only 48 MB of compiled code, and Spark needs more.
# A busy machine may take longer than Spark's 15 seconds to fetch a result.
SHORT_JVM := -XX:TieredStopAtLevel=1 -XX:ReservedCodeCacheSize=512m -XX:+UseSerialGC -XX:MetaspaceSize=256m -Xlog:cds*=off \
	-Dspark.python.authenticate.socketTimeout=120s
SPARK_CLASSES := $(VENV)/spark-classes.jsa

RUST_SOURCES := $(shell find rust -name '*.rs' -not -path '*/target/*') $(wildcard rust/*/Cargo.toml) Cargo.toml Cargo.lock

help: ## list the targets
	@grep -E '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## (.*)/\1\t\2/' | expand -t 14

python: ## check for Python 3.15 or later
	@$(PYTHON) $(IS_NEW_ENOUGH) || { echo "$(PYTHON) is missing or older than 3.15; install a newer one, or name it with PYTHON=..." >&2; exit 1; }

# Beside long jobs, make may not go on after a short one until a long one ends. So the short ones are done first.
$(VENV)/bin/python: | $(if $(OVERLAP),,python)
	$(PYTHON) -m venv --without-pip $(VENV) || { rm -rf $(VENV)/bin; exit 1; }

# If the interpreter has a recent pip, that is several seconds quicker than ensurepip.
TOOLS := install --quiet --disable-pip-version-check --no-compile pip uv 'maturin>=1.9,<2'
$(VENV)/.tools: constraints.txt | $(VENV)/bin/python
	@$(LOCKED) $(PYTHON) -m pip --python $(BIN)/python $(TOOLS) 2>/dev/null || \
		{ $(BIN)/python -m ensurepip >/dev/null && $(LOCKED) $(BIN)/python -m pip $(TOOLS); }
	@touch $@

target/.fetched: Cargo.lock
	@$(CARGO) fetch --locked --quiet
	@mkdir -p target && touch $@

# The Cargo profile of the core. Wheels and benchmarks have PROFILE=release, which takes longer to build.
PROFILE := quick

$(VENV)/.profile-$(PROFILE): | $(VENV)/.tools
	@rm -f $(VENV)/.profile-*
	@touch $@

# Without optimisation, the inlining that zstd forces only multiplies its compile time.
PLAIN_ZSTD := CFLAGS="$$CFLAGS -DZSTD_NO_INLINE"
DEVELOP = @$(INSTALLING) $(if $(filter quick,$(PROFILE)),$(PLAIN_ZSTD)) \
	PATH="$(abspath $(BIN)):$$PATH" MAKEFLAGS= $(BIN)/maturin develop --uv --locked --profile $(PROFILE)

# The build installs nothing, so it need not wait for other installs, which lock the environment.
$(VENV)/.built: $(VENV)/.tools $(VENV)/.profile-$(PROFILE) pyproject.toml $(RUST_SOURCES)
	@echo 'Building the matching core with the profile $(PROFILE). The first time, this takes some minutes.'
	$(DEVELOP) --skip-install
	@touch $@

# The packages of extras are installed without Sardonyx, so they need not wait for the build.
$(VENV)/.extras: $(VENV)/.tools pyproject.toml
	@$(INSTALL) --requirements pyproject.toml --extra spark --extra service
	@touch $@

# It is an editable install: a change of Python files needs no reinstall, and a later build replaces the core in place.
$(VENV)/.installed: pyproject.toml Cargo.toml | $(VENV)/.built $(VENV)/.extras
	$(DEVELOP) --quiet
	@touch $@

# Only Qpid Proton is compiled, and tests need it no faster.
$(VENV)/.developing: $(VENV)/.extras
	@CFLAGS='-O0 -g0' $(INSTALL) --requirements pyproject.toml --extra dev
	@touch $@

# The PyO3 of mokaccino does not know this Python yet, but builds for its stable ABI.
$(VENV)/.measuring: $(VENV)/.developing
	@PYO3_USE_ABI3_FORWARD_COMPATIBILITY=1 $(INSTALL) --requirements pyproject.toml --extra bench
	@touch $@

install: $(VENV)/.built $(VENV)/.developing $(VENV)/.installed ## create .venv, and install the package with all that developers need (incremental)

# The next `make install` or `make test` installs the quick core again, which Cargo has kept.
release-core: ## `make install` with the fully optimised core, which benchmarks and the soak use
	@$(MAKE) --no-print-directory PROFILE=release install

lock: $(VENV)/.tools ## update constraints.txt after a change of pyproject.toml; UPGRADE=1 takes the newest versions
	$(BIN)/uv pip compile pyproject.toml --all-extras --group tools \
		--universal --python-version 3.15 --no-annotate --quiet \
		--custom-compile-command 'make lock' --output-file constraints.txt $(if $(UPGRADE),--upgrade)

java: python ## check that there are a Java that Spark runs on and a Rust that builds the core
	@$(PYTHON) python/sardonyx/system/java.py
	@command -v cargo >/dev/null || { echo 'cargo is missing; install Rust 1.100 or later (rustup.rs)' >&2; exit 1; }

# Installs system packages, but only as root on Debian or Ubuntu. Otherwise it says what to install.
apt = { [ "$$(id -u)" = 0 ] && apt-get update -qq && \
	DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $(1) >/dev/null; } || \
	echo "Install $(1): without, their tests are skipped."

browser: ## check for Chromium, which the console tests need, and install it where apt-get can
	@command -v chromedriver >/dev/null || $(call apt,chromium chromium-driver fonts-dejavu-core)

pgbouncer: ## check for PgBouncer, which the connection pool tests need, and install it where apt-get can
	@command -v pgbouncer >/dev/null || [ -x /usr/sbin/pgbouncer ] || $(call apt,pgbouncer)

images: browser install ## take the pictures in docs/images/ again
	SARDONYX_IMAGES=1 $(PYTEST) tests/console

# The short steps that precede the build.
PREPARE = $(TOGETHER) --silent $(VENV)/.profile-$(PROFILE) target/.fetched

# uv writes no bytecode, and Spark's processes would each compile the same modules.
$(VENV)/.imported: $(VENV)/.extras
	@PYTHONDONTWRITEBYTECODE= nice $(BIN)/python -c 'import pandas, pyarrow.parquet, pydantic_settings, pyspark.worker, rich.syntax'
	@touch $@

demo: java ## match a week of generated orders against 100,000 subscriptions on Spark
	+@$(PREPARE)
	+@$(TOGETHER) --silent $(VENV)/.built $(VENV)/.installed $(VENV)/.imported
	@PYTHONDONTWRITEBYTECODE= SPARK_SUBMIT_OPTS="$(SHORT_JVM) $$SPARK_SUBMIT_OPTS" $(BIN)/sardonyx demo

# On Linux, Zig links against the symbols of glibc 2.17, whatever this machine has.
PORTABLE := $(if $(filter Linux,$(shell uname -s)),--zig --compatibility manylinux2014)

# The environment to try it in is new, so that the wheel is known to bring or name all that it needs.
wheel: $(VENV)/.tools ## build the sdist in dist/, and from it a portable wheel for all Pythons from 3.15 on, and try that
	rm -rf dist
	@$(if $(PORTABLE),$(INSTALL) ziglang)
	PATH="$(abspath $(BIN)):$$PATH" MAKEFLAGS= CARGO_TARGET_DIR="$${CARGO_TARGET_DIR:-$(CURDIR)/target}" MATURIN_PEP517_ARGS='$(PORTABLE)' \
		$(BIN)/uv build --python $(BIN)/python --no-build-isolation --out-dir dist
	$(PYTHON) -m venv dist/try
	dist/try/bin/python -m pip install --quiet dist/*.whl
	dist/try/bin/sardonyx --version
	rm -rf dist/try

# A class-data archive halves the start of a JVM. Writing it pays off only for a tier that starts many.
$(SPARK_CLASSES): $(VENV)/.extras | install
	rm -f $@
	$(TESTING) JDK_JAVA_OPTIONS='$(SHORT_JVM)' $(BIN)/python -m tests.support.spark_classes $@

# The first collection of the tests writes their bytecode, which every worker would otherwise compile at the same time.
# The run of the tests reports any error.
$(VENV)/.collected: | install
	@$(PYTEST) --collect-only >/dev/null 2>&1; touch $@

# CONTRIBUTING.md describes the tiers. Only the tests need the core, so the other steps run beside its build.
test: java ## lints, types, the cheap tests and whole paths on real servers
	+@$(PREPARE)
	+@$(TOGETHER) install browser lint types $(VENV)/.collected
	@$(MAKE) --no-print-directory test-everyday

test-all: test test-others ## every tier: all tests except the soak (about an hour on two slow cores)

# This script has the command of each tier, and their order.
SCHEDULE = tests/tiers/schedule.py $(@:test-%=%)
RUN_TIERS = $(TESTING) JDK_JAVA_OPTIONS='$(SHORT_JVM)' $(BIN)/python $(SCHEDULE)

test-others: install browser pgbouncer $(SPARK_CLASSES) ## the tiers that `make test` leaves out; it goes on after a tier has failed
	$(RUN_TIERS)

test-everyday: install browser ## the tests of `make test`, without lints and types
	$(RUN_TIERS)

test-long: install ## the costly tests that need no server, and the random comparisons in full
	$(RUN_TIERS)

test-servers: install browser pgbouncer ## the tests on PostgreSQL, Kafka, message brokers and Chromium
	$(RUN_TIERS)

test-spark: install $(SPARK_CLASSES) ## the tests on Spark
	$(RUN_TIERS)

test-versions: install ## the library's tests with the oldest allowed packages
	$(RUN_TIERS)

test-alone: install ## the few tests that need an idle machine
	$(RUN_TIERS)

test-rust: ## rust-lint and rust-tests, with their budget
	$(TESTING) $(PYTHON) $(SCHEDULE)

# Tests that read ../shared are marked as ignored, so that a run without it reports them.
WITH_DATA := $(SDX_TEST_STRICT)$(wildcard ../shared/data)

rust-tests: ## the tests of the Rust crates (the bindings are tested from Python)
	$(PLAIN_ZSTD) $(CARGO) test --workspace --exclude sardonyx-py --locked --quiet --no-fail-fast $(if $(WITH_DATA),-- --include-ignored)
	$(if $(WITH_DATA),,@echo 'THE IGNORED RUST TESTS DID NOT RUN: ../shared is absent.')

costs: ## record the costs that the last run of each tier has measured; they decide which tests are cheap
	$(BIN)/python -m tests.tiers.costs

LIST_SOAK = $(PYTHON) tests/tiers/soak_parts.py

soak: ## the long runs: killed processes, large random comparisons (hours); soak-NAME runs one part
	$(MAKE) --keep-going --no-print-directory $$($(LIST_SOAK))

list-soak: ## list the parts of `make soak`, each of at most 30 minutes on two idle cores
	@$(LIST_SOAK)

soak-%: release-core
	JDK_JAVA_OPTIONS='$(SHORT_JVM)' $(PYTEST) -m soak --soak-part $* -o faulthandler_timeout=0 $(RECORDED)

soak-service: browser
soak-wheel: wheel
soak-service-kills: pgbouncer
soak-service-memory: export SARDONYX_SOAK_SECONDS ?= 1500

soak-volume: release-core
	$(PYTEST) tests/property --hypothesis-profile soak --timeout 1800 -o faulthandler_timeout=0 $(RECORDED)

soak-parser:
	SDX_TEST_MUTATIONS=10000000 $(CARGO) test --package sardonyx-document --locked --profile quick --lib mutated_documents_agree

soak-rust:
	PROPTEST_RNG_SEED=$$RANDOM $(CARGO) test --workspace --exclude sardonyx-py --locked --profile quick

endurance: release-core ## soak-service-memory for an hour, and soak-volume at 30 to 70 times its size (many hours)
	$(PYTEST) -m soak --soak-part service-memory
	$(PYTEST) tests/property tests/hostile --hypothesis-profile long --timeout 0

newest: ## `make test-all` with the newest versions that pyproject.toml allows, in .venv-newest
	rm -rf .venv-newest $(VENV)/.built # both environments have the same file of the core
	$(MAKE) install VENV=.venv-newest LOCKED=
	$(MAKE) test-all VENV=.venv-newest LOCKED=

lint: $(VENV)/.developing ## formatting and lints of Python, the import layers, and the use of Spark's private members
	$(BIN)/ruff check
	$(BIN)/ruff format --check
	PYTHONPATH=python $(BIN)/lint-imports --no-cache
	$(BIN)/python -m tests.support.private_spark

rust-lint: ## formatting and lints of Rust
	cargo fmt --all --check
	$(PLAIN_ZSTD) $(CARGO) clippy --workspace --all-targets --locked --quiet -- -D warnings -D missing-docs

types: $(VENV)/.developing ## strict types of the package
	nice -n 19 $(BIN)/mypy

bench: release-core $(VENV)/.measuring ## the benchmarks at a size that takes minutes, on a fully optimised core
	$(BIN)/python -m benchmarks

bench-full: release-core $(VENV)/.measuring ## the benchmarks at full size (hours)
	$(BIN)/python -m benchmarks --full

papers: release-core ## repeat the main experiment of each of the five papers (about 5 minutes after the build)
	$(BIN)/python -m benchmarks --papers --output benchmarks/results/papers

figures: release-core $(VENV)/.measuring ## measure the README's figures and the main comparisons of docs/benchmarks.md (about half an hour)
	$(BIN)/python -m benchmarks --only mixed --only searches_from_forms --only spark_fields --only queues --only events --only beside --only rules --only sites
	cp benchmarks/results/The-cost-of-one-order.png docs/images/cost.png
	$(BIN)/python -m benchmarks --full --only esper --only service --output benchmarks/results/full

docs: install ## write the generated pages of docs/ again
	$(BIN)/python docs/generate.py

docs-check: install ## check that docs, README and examples are true
	$(BIN)/python docs/generate.py --check
	$(PYTEST) tests/docs python/sardonyx

site: install ## build the documentation site, with search, into site/
	$(BIN)/zensical build --strict --clean
	@echo "To read it, with search: $(BIN)/python -m http.server --directory site"

clean: ## remove everything that is built, .venv included
	rm -rf $(VENV) .venv-newest target dist site .cache .pytest_cache .mypy_cache .ruff_cache .hypothesis
	rm -f python/sardonyx/_core*.so
	find . -name __pycache__ -type d -not -path './.git/*' -prune -exec rm -rf {} +
