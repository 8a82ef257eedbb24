# Run `make help` to list the targets. It prints the `##` comment on each rule.
BIN := .venv/bin

run: .venv/run.stamp ## Install into .venv and open the console
	@$(BIN)/python -m console $(ARGS)

test: .venv/dev.stamp ## Run the quick tests (slow tests: ARGS=--rest, ARGS=--longest)
	@$(BIN)/python -m tests.tools.run $(ARGS)

# A subfolder without its own tests uses those of its parent. Faults and Docker code are also tested on a real engine.
PACKAGE_TESTS = $(firstword $(wildcard tests/$(PACKAGE) tests/$(dir $(PACKAGE))))
ENGINE_TESTS = $(if $(filter faults% platforms platforms/docker%,$(PACKAGE)),tests/faults tests/engine)
test-package: .venv/dev.stamp ## Run every tier of tests for one package (PACKAGE=monitor/detect)
	@test -n "$(PACKAGE)" -a -d "console/$(PACKAGE)" || { echo "set PACKAGE to a folder in console/" >&2; exit 2; }
	@$(BIN)/python -m pytest -q --no-header -n 4 --dist loadgroup -m "" $(sort $(PACKAGE_TESTS) $(ENGINE_TESTS)) $(ARGS)

demo: .venv/run.stamp ## Run a guided demo
	@$(BIN)/python -m console demo $(ARGS)

test-kernel: .venv/dev.stamp ## Test faults in a Debian guest under QEMU (FAULTS="cpu loss")
	@CHAOS_FAULTS="$(FAULTS)" $(BIN)/python -m pytest -v --no-header --tb=short -m "" --timeout 1800 tests/kernel $(ARGS)

test-real: .venv/dev.stamp ## Test the CLI against your PD, TiKV and TiDB binaries (PROGRAMS=DIR)
	@CHAOS_PROGRAMS="$(PROGRAMS)" $(BIN)/python -m pytest -v --no-header --tb=short --timeout 900 tests/real $(ARGS)

check: .venv/dev.stamp ## Check lint, formatting, types and import contracts
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy
	$(BIN)/lint-imports

# The core packages. Code that runs in a subprocess or container is not traced.
COVERED := util model monitor/state monitor/detect monitor/diagnose sim/scenarios storage tikv reports experiments
COVERAGE_FLOOR := 92

cov: .venv/dev.stamp ## Measure branch coverage and enforce the minimum
	@$(BIN)/python -m pytest -q --no-header -n 2 --dist worksteal \
		$(patsubst %,--cov=console/%,$(COVERED)) --cov-branch --cov-report=term --cov-fail-under=$(COVERAGE_FLOOR) $(ARGS)

bench: .venv/dev.stamp ## Benchmark the console against a minimal Textual app
	@$(BIN)/python -m tests.tools.bench $(ARGS)

# PROGRAMS is the directory containing pd-server, tikv-server and tidb-server. They listen on loopback.
CHECKS := bystander overhead
bystander: .venv/dev.stamp ## Measure monitoring overhead on real servers (PROGRAMS=DIR, CHECKS=overhead)
	@$(foreach check,$(CHECKS),$(BIN)/python -m tests.tools.$(check) $(PROGRAMS) $(ARGS) &&) true

eval-quick: .venv/run.stamp ## Evaluate diagnosis accuracy on the simulator
	@$(BIN)/python -m console dev eval --quick $(ARGS)

# Failing inputs are saved in tests/fuzz/corpus.
MINUTES := 10
fuzz: .venv/dev.stamp ## Fuzz the parsers and detectors (MINUTES=10 SEED=1)
	@nice -n 19 $(BIN)/python -m tests.fuzz --minutes $(MINUTES) --seed $(or $(SEED),1) $(ARGS)

SEEDS := 220
simulate: .venv/dev.stamp ## Search for violations of the promises in docs/safety.md (SEEDS=220 SEED=1)
	@PYTHONHASHSEED=0 $(BIN)/python -m tests.sim.promises --seed $(or $(SEED),1) --seeds $(SEEDS) $(ARGS)

library: .venv/dev.stamp ## Run every library experiment on the simulator
	@CHAOS_LIBRARY=all $(BIN)/python -m pytest -q -n 2 -m "not engine" tests/experiments/test_running.py $(ARGS)

# This takes at least 15 minutes.
library-live: .venv/dev.stamp ## Run the experiment library in Docker
	@CHAOS_LIBRARY=all $(BIN)/python -m pytest -q -n 2 --dist worksteal -m engine tests/engine/test_library.py $(ARGS)

# ENGINE=real uses mock servers in Docker. Reusing a SEED resumes an interrupted run.
crash: .venv/dev.stamp ## Test crash recovery (CRASHES=100 ENGINE=sim|real SEED=N)
	@$(BIN)/python -m tests.tools.crash --crashes $(or $(CRASHES),100) --engine $(or $(ENGINE),sim) $(if $(SEED),--seed $(SEED)) $(ARGS)

# HOURS is simulated time. ARGS="--full --speed 10" adds real network and disk I/O; --why lists growing object types.
HOURS := 4
soak: .venv/dev.stamp ## Check a long simulated session for resource leaks (HOURS=4)
	@nice -n 19 $(BIN)/python -m tests.tools.soak --hours $(HOURS) $(ARGS)

screenshots: .venv/dev.stamp ## Regenerate screenshots and the GIF (requires DejaVu Sans Mono and Chromium)
	@$(BIN)/python -m tests.tools.screenshots

nettools: .venv/run.stamp ## Build the fault helper image
	@$(BIN)/python -m console dev nettools $(ARGS)

lock: ## Update lock files after editing pyproject.toml (requires uv)
	uv pip compile --quiet --universal --python-version 3.15 --generate-hashes --no-header -o requirements.lock pyproject.toml
	uv pip compile --quiet --universal --python-version 3.15 --generate-hashes --no-header -c requirements.lock --group dev -o requirements-dev.lock pyproject.toml
	uv pip compile --quiet --universal --python-version 3.15 --generate-hashes --no-header -c requirements-dev.lock --group build -o requirements-build.lock

.DEFAULT_GOAL := help
help: ## Show this help
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  %-13s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.venv/run.stamp: requirements.lock requirements-build.lock pyproject.toml $(shell .ci/install check || echo FORCE)
	@.ci/install run

.venv/dev.stamp: .venv/run.stamp requirements-dev.lock
	@.ci/install dev

# Without cached bytecode, the tests take 100s longer. Under sudo, it would leave root's files in the checkout.
ifeq ($(shell test -n "$$SUDO_UID" && ! test -O . && echo sudo),sudo)
export PYTHONDONTWRITEBYTECODE := 1
else
unexport PYTHONDONTWRITEBYTECODE
endif

.PHONY: FORCE help run demo test test-package test-kernel test-real check cov crash soak bench bystander fuzz simulate eval-quick library library-live screenshots nettools lock
