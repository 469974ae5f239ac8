# `make` alone lists what can be made; every target says it in its "##" comment.
.DEFAULT_GOAL := help
.PHONY: help python java browser pgbouncer images install lock demo wheel collect test python-test spark-test durations quick soak list-soak endurance newest lint rust-lint types rust-test bench bench-full figures docs docs-check site clean
SHELL := bash

VENV := .venv
BIN := $(VENV)/bin
# The first of these that is new enough.
IS_NEW_ENOUGH := -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null
FOUND = $(shell for each in python3 python3.14 python3.13 python3.12 python3.11; do $$each $(IS_NEW_ENOUGH) && echo $$each && exit; done; echo python3)
# A build without optimisations, such as pyenv's default, takes half as long again. The system's build of the same
# version replaces it, if there is one that can create environments.
UNOPTIMISED := -c 'import sysconfig as s; "--enable-optimizations" in s.get_config_var("CONFIG_ARGS") or print("python" + s.get_python_version())' 2>/dev/null
PYTHON ?= $(shell found=$(FOUND); system=/usr/bin/$$($$found $(UNOPTIMISED)); $$system -c 'import ensurepip' 2>/dev/null && echo $$system || echo $$found)
# Every install takes the locked versions, also the one that maturin starts.
LOCKED := PIP_CONSTRAINT=constraints.txt PIP_QUIET=1
PIP_INSTALL := $(LOCKED) $(BIN)/python -m pip install
# Prerequisites are made in their order, also with --jobs: what is missing is told before the long build.
ifndef OVERLAP
.NOTPARALLEL:
endif
# Without the job server of make, whose two jobs would be all that cargo may use.
# Checks yield to the release build, which the Python tests wait for.
CARGO := MAKEFLAGS= $(if $(OVERLAP),nice) cargo

# Times of the stages and of the tests in the last `make test`.
REPORTS := target/reports
# Put before a command, this notes how long it takes. The CPU times leave out servers and JVMs that outlive their parent.
timed = @mkdir -p $(REPORTS); timed() { local TIMEFORMAT="$(1): %0R s (CPU: %0U s user, %0S s system)"; \
	echo "$$*"; { time env "$$@" 2>&3; } 3>&2 2>>$(REPORTS)/stages; }; timed

# Tests start hundreds of processes, which should find bytecode even where the environment turns it off.
# The threads of NumPy's OpenBLAS would spin in each of them.
# A test that calls make must not inherit the parallel jobs of this one.
TESTING := PYTHONDONTWRITEBYTECODE= OPENBLAS_NUM_THREADS=1 MAKEFLAGS= OVERLAP=
PYTEST := $(TESTING) $(BIN)/python -m pytest
# tests/support/scheduling.py forms the groups and orders them.
GROUPED := --dist loadgroup --no-loadscope-reorder
RECORDED = --durations 15 --junit-xml $(REPORTS)/$@.xml --override-ini junit_family=xunit1
# The JVMs of tests end before the optimising compiler pays off, and would spend most of their time loading classes.
# Without that compiler the JVM would keep only 48 MB of compiled code, and Spark needs more.
# A busy machine may take longer than Spark's 15 seconds to fetch a result.
SHORT_JVM := -XX:TieredStopAtLevel=1 -XX:ReservedCodeCacheSize=512m -XX:+UseSerialGC -XX:MetaspaceSize=256m -Xlog:cds*=off \
	-Dspark.python.authenticate.socketTimeout=120s
SPARK_CLASSES := $(VENV)/spark-classes.jsa
SPARK_WORKERS ?= $(shell echo $$(( $$(nproc) < 4 ? 1 : 2 )))

RUST_SOURCES := $(shell find rust -name '*.rs' -not -path '*/target/*') $(wildcard rust/*/Cargo.toml) Cargo.toml Cargo.lock

help: ## list the targets
	@grep -E '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## (.*)/\1\t\2/' | expand -t 14

python: ## check for Python 3.11 or later
	@$(PYTHON) $(IS_NEW_ENOUGH) || { echo "$(PYTHON) is missing or older than 3.11; install a newer one, or name it with PYTHON=..." >&2; exit 1; }

# Beside long jobs, make may not go on after a short one until a long one ends. So `test` does the short ones first.
$(VENV)/bin/python: | $(if $(OVERLAP),,python)
	$(PYTHON) -m venv $(VENV) || { rm -rf $(VENV)/bin; exit 1; }

$(VENV)/.created: constraints.txt | $(VENV)/bin/python
	$(PIP_INSTALL) --upgrade pip 'maturin>=1.9,<2'
	@touch $@

# The core is built as it is shipped. PROFILE=quick rebuilds faster after a change of the Rust sources, and runs slower.
PROFILE := release

$(VENV)/.profile-$(PROFILE): | $(VENV)/bin/python
	@rm -f $(VENV)/.profile-*
	@touch $@

# It is an editable install: Python files need no reinstall. Pip adds the extras, as maturin cannot follow one extra that names another.
$(VENV)/.installed: $(VENV)/.created $(VENV)/.profile-$(PROFILE) pyproject.toml $(RUST_SOURCES)
	@echo 'Building the matching core, and installing Spark: 3 to 6 minutes the first time.'
	$(call timed,release build) $(LOCKED) MAKEFLAGS= VIRTUAL_ENV=$(VENV) $(BIN)/maturin develop --locked --profile $(PROFILE)
	$(call timed,installing Spark) $(PIP_INSTALL) 'sardonyx[spark,service]'
	@touch $@

# What tests and lints need besides. Sardonyx itself is there; pip compiles only Qpid Proton, which tests need no faster.
$(VENV)/.developing: $(VENV)/.installed
	$(call timed,installing tools) CFLAGS='-O0 -g0' $(PIP_INSTALL) 'sardonyx[dev]'
	@touch $@

$(VENV)/.measuring: $(VENV)/.developing
	$(PIP_INSTALL) 'sardonyx[spark,bench]'
	@touch $@

install: $(VENV)/.developing ## create .venv, and install the package with all that developers need (incremental)

lock: $(VENV)/.created ## update constraints.txt after a change of pyproject.toml; UPGRADE=1 takes the newest versions
	$(PIP_INSTALL) uv
	$(BIN)/uv pip compile pyproject.toml --all-extras --group tools --universal --python-version 3.11 --no-annotate --quiet \
		--custom-compile-command 'make lock' --output-file constraints.txt $(if $(UPGRADE),--upgrade)

java: python ## check that there are a Java that Spark runs on and a Rust that builds the core
	@$(PYTHON) python/sardonyx/cli/java.py
	@command -v cargo >/dev/null || { echo 'cargo is missing; install Rust 1.88 or later (rustup.rs)' >&2; exit 1; }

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

demo: java $(VENV)/.installed ## run the Spark pipeline over real astronomical alerts and show what came of it
	$(BIN)/sardonyx demo

# On Linux, Zig links against the symbols of glibc 2.17, whatever this machine has.
PORTABLE := $(if $(filter Linux,$(shell uname -s)),--zig --compatibility manylinux2014)

# The environment to try it in is new, so that the wheel is known to bring or name all that it needs.
wheel: $(VENV)/.created ## build a portable wheel in dist/ for all Pythons from 3.11 on, which pip installs without Rust, and try it
	rm -rf dist
	$(if $(PORTABLE),$(PIP_INSTALL) ziglang)
	PATH="$(abspath $(BIN)):$$PATH" MAKEFLAGS= $(BIN)/maturin build --release --locked $(PORTABLE) --out dist
	$(PYTHON) -m venv dist/try
	dist/try/bin/python -m pip install --quiet dist/*.whl
	dist/try/bin/sardonyx --version
	rm -rf dist/try

$(SPARK_CLASSES): $(VENV)/.created | $(VENV)/.developing
	rm -f $@
	$(call timed,archiving classes) $(TESTING) JDK_JAVA_OPTIONS='$(SHORT_JVM)' $(BIN)/python -m tests.support.spark_classes $@

# Pytest compiles each test module when it first collects it. Otherwise all workers would do so at the same time.
# A module that cannot be loaded is reported by the tests, which then still run the others.
collect: install ## compile the test modules, as `make test` does before its workers start
	$(call timed,collecting tests) $(PYTEST) --collect-only --quiet --quiet --quiet >$(REPORTS)/$@.log || true

# Much of the release build uses one core, and many tests wait, so the stages overlap.
test: java browser pgbouncer $(VENV)/.created $(VENV)/.profile-$(PROFILE) ## everything: lint, types, Rust tests, all Python tests (45 to 80 minutes the first time on two cores)
	@rm -rf $(REPORTS)
	$(call timed,ALL BUILDS AND CHECKS) $(MAKE) --jobs --no-print-directory OVERLAP=1 install rust-test lint types collect $(SPARK_CLASSES)
	$(call timed,ALL PARALLEL TESTS) $(MAKE) --jobs --no-print-directory OVERLAP=1 python-test spark-test
	@cat $(REPORTS)/stages
	$(ALONE)

ALONE = $(PYTEST) -m 'not soak and alone' $$(grep -rl --include 'test_*.py' mark.alone tests)

python-test: install ## the Python tests without Spark
	$(call timed,$@) $(PYTEST) -m 'not soak and not spark and not alone' --numprocesses auto $(GROUPED) $(RECORDED)
	$(if $(OVERLAP),,$(ALONE))

# Beside other tests, its output is held back until it ends.
spark-test: install $(SPARK_CLASSES) ## the Python tests with Spark
	$(call timed,$@) JDK_JAVA_OPTIONS='$(SHORT_JVM) -XX:SharedArchiveFile="$(abspath $(SPARK_CLASSES))"' \
		$(PYTEST) -m 'not soak and spark and not alone' --numprocesses $(SPARK_WORKERS) $(GROUPED) $(RECORDED) \
		$(if $(OVERLAP),>$(REPORTS)/$@.log 2>&1; status=$$?; echo; cat $(REPORTS)/$@.log; exit $$status)

durations: ## record the times of the last `make test` in tests/durations.json, by which long files start first
	$(BIN)/python -m tests.support.scheduling $(REPORTS)/python-test.xml $(REPORTS)/spark-test.xml

quick: install ## the Python tests without Spark and without the long ones (3 to 4 minutes)
	$(PYTEST) -m 'not soak and not spark and not alone and not slow' --hypothesis-profile quick --numprocesses auto $(GROUPED)

# tests/support/soak.py says which tests each of these parts has.
SOAK_MARKED := $(addprefix soak-,core properties joins sql spark spark-kills spark-3.5 spark-4.0 spark-newest wheel \
	service service-kills service-memory brokers broker-kills routing sites sites-spark sites-releases prefilter \
	growing growing-kills simulation simulation-service simulation-driver simulation-executors simulation-prefilter \
	simulation-grown simulation-site)
SOAK_PARTS := $(SOAK_MARKED) soak-volume soak-parser soak-rust
.PHONY: $(SOAK_PARTS)

soak: ## the long runs: killed processes, large random comparisons, other Spark versions (hours); soak-NAME runs one part
	$(MAKE) --keep-going --no-print-directory $(SOAK_PARTS)

list-soak: ## list the parts of `make soak`, each of at most 30 minutes on two idle cores
	@printf '%s\n' $(SOAK_PARTS)

$(SOAK_MARKED): soak-%: install
	JDK_JAVA_OPTIONS='$(SHORT_JVM)' $(PYTEST) -m soak --soak-part $* -o faulthandler_timeout=0 $(RECORDED)

# Esper chooses its own garbage collector, and a JVM refuses two.
soak-core soak-joins: SHORT_JVM :=
soak-service: browser
soak-wheel: wheel
soak-service-kills: pgbouncer
soak-service-memory: export SARDONYX_SOAK_SECONDS ?= 1500

soak-volume: install
	$(PYTEST) tests/property --hypothesis-profile soak --timeout 1800 -o faulthandler_timeout=0 $(RECORDED)

soak-parser:
	SDX_TEST_MUTATIONS=10000000 $(CARGO) test --package sardonyx-document --locked --profile quick --lib mutated_documents_agree

soak-rust:
	PROPTEST_RNG_SEED=$$RANDOM $(CARGO) test --workspace --exclude sardonyx-py --locked --profile quick

endurance: install ## soak-service-memory for an hour, and soak-volume at 30 to 70 times its size (many hours)
	$(PYTEST) -m soak --soak-part service-memory
	$(PYTEST) tests/property tests/hostile --hypothesis-profile long --timeout 0

newest: ## `make test` with the newest versions that pyproject.toml allows, and the newest PySpark, in .venv-newest
	rm -rf .venv-newest
	$(MAKE) install VENV=.venv-newest LOCKED=PIP_QUIET=1
	.venv-newest/bin/python -m pip install --quiet --upgrade 'pyspark[connect]<5'
	$(MAKE) test VENV=.venv-newest LOCKED=PIP_QUIET=1

lint: install rust-lint ## formatting and lints of Python and Rust, the import layers, and the use of Spark's private members
	$(BIN)/ruff check
	$(BIN)/ruff format --check
	$(BIN)/lint-imports --no-cache
	$(BIN)/python -m tests.support.private_spark

rust-lint: ## formatting and lints of Rust alone
	cargo fmt --all --check
	$(call timed,$@) $(CARGO) clippy --workspace --all-targets --locked -- -D warnings -D missing-docs

types: install ## strict types of the package, and the stub of the core against the built core
	$(call timed,mypy) $(BIN)/mypy
	$(call timed,stubtest) MYPYPATH=python $(BIN)/python -m mypy.stubtest sardonyx._core --mypy-config-file pyproject.toml \
		--allowlist tests/library/stubtest-allowlist.txt

# Tests that read ../shared are marked as ignored, so that a run without it reports them.
WITH_DATA := $(SDX_TEST_STRICT)$(wildcard ../shared/data)

CARGO_TEST = $(CARGO) test --workspace --exclude sardonyx-py --locked --quiet $(1) $(if $(WITH_DATA),-- --include-ignored)

# The unit tests compile each crate a second time, and optimising it would take longer than it saves them.
UNOPTIMISED_CRATES := $(foreach crate,document query index transform join core,--config profile.dev.package.sardonyx-$(crate).opt-level=0)

rust-test: ## the tests of the Rust crates (the bindings are tested from Python)
	$(call timed,Rust unit tests) $(call CARGO_TEST,--lib $(UNOPTIMISED_CRATES))
	$(call timed,Rust integration tests) $(call CARGO_TEST,--test '*')
	$(call timed,Rust doctests) $(call CARGO_TEST,--doc)
	$(if $(WITH_DATA),,@echo 'THE IGNORED RUST TESTS DID NOT RUN: ../shared is absent.')

bench: $(VENV)/.measuring ## the benchmarks at a size that takes minutes
	$(BIN)/python -m benchmarks

bench-full: $(VENV)/.measuring ## the benchmarks at full size (hours)
	$(BIN)/python -m benchmarks --full

figures: $(VENV)/.measuring ## measure the README's figures and the main comparisons of docs/benchmarks.md (about half an hour)
	$(BIN)/python -m benchmarks --only mixed --only spark_fields --only queues --only events --only beside --only rules --only sites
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
