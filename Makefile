# Run `make help` to list the targets. It prints the `##` comment on each rule.
# The interpreters to try, in order. Stock Ubuntu 22.04 and macOS have a `python3` that is too old.
PYTHONS := $(if $(PYTHON),"$(PYTHON)",python3 python3.14 python3.13 python3.12 python3.11 python3.15)
BIN := .venv/bin
# --no-deps: the lock is complete. Otherwise pip re-resolves packages with extras and rejects the unhashed versions.
INSTALL := $(BIN)/python -m pip install --quiet --disable-pip-version-check --no-deps
.DEFAULT_GOAL := help
# Without cached bytecode, every subprocess recompiles its modules and the tests take 100s longer.
unexport PYTHONDONTWRITEBYTECODE

help: ## Show this help
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  %-13s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

CHECK_VERSION := -c 'import sys; sys.exit(sys.version_info < (3, 11))'
# pip writes INSTALLER after a package's files, but treats a partly unpacked package as installed.
CHECK_PACKAGES := (for package in .venv/lib/*/site-packages/*.dist-info; do test -f "$$package/INSTALLER" || exit 1; done)
# The stamp survives a Python upgrade, a moved clone and an interrupted update, which all break the environment.
REINSTALL := $(shell { $(BIN)/python -I -B -c 'import console' && $(CHECK_PACKAGES); } >/dev/null 2>&1 || echo FORCE)

# Debian and Ubuntu package ensurepip separately, and `venv` fails without it.
FOUND_PYTHON = $(shell for python in $(PYTHONS); do \
	"$$python" $(CHECK_VERSION) && "$$python" -c 'import ensurepip' && echo "$$python" && break; done 2>/dev/null)

define CREATE_VENV
python="$(FOUND_PYTHON)"; \
if [ -n "$$python" ]; then \
	echo "Creating .venv with $$("$$python" --version)"; "$$python" -m venv --clear .venv; \
elif [ -n "$(PYTHON)" ]; then \
	echo "PYTHON=$(PYTHON) is not Python 3.11 or newer with the venv module. Omit it to search for one."; exit 2; \
elif command -v uv >/dev/null; then \
	echo "Creating .venv with uv"; rm -rf .venv; uv venv --quiet --seed --python '>=3.11' .venv; \
else \
	echo "Python 3.11 or newer with the venv module was not found. Install it, then run make again:"; \
	$(PRINT_INSTALL_COMMAND); exit 2; \
fi
endef

define PRINT_INSTALL_COMMAND
if command -v apt-get >/dev/null && python3 $(CHECK_VERSION) 2>/dev/null; then echo "  sudo apt-get install python3-venv"; \
elif apt-cache show python3.11-venv >/dev/null 2>&1; then echo "  sudo apt-get install python3.11-venv"; \
elif command -v dnf >/dev/null; then echo "  sudo dnf install python3.12"; \
elif command -v brew >/dev/null; then echo "  brew install python@3.13"; \
else echo "  curl -LsSf https://astral.sh/uv/install.sh | sh    # uv downloads Python"; \
fi
endef

# Under sudo, the owner of the checkout installs, because they could not update or remove root's files.
ifeq ($(shell test "$$(id -u)" = 0 && test -n "$$SUDO_UID" && ! test -O . && echo sudo),sudo)
export PYTHONDONTWRITEBYTECODE := 1
.venv/run.stamp .venv/dev.stamp: FORCE
	@sudo -E -H -u "#$$(ls -dn . | awk '{ print $$3 }')" $(MAKE) --silent $@ PYTHON="$(PYTHON)"
else
.venv/run.stamp: requirements.lock requirements-build.lock pyproject.toml $(REINSTALL)
	@rm -f $@
	@{ $(BIN)/python $(CHECK_VERSION) && $(INSTALL) --help && $(CHECK_PACKAGES); } >/dev/null 2>&1 || { $(CREATE_VENV); } >&2
	@echo "Installing dependencies" >&2
	@$(INSTALL) --use-pep517 --require-hashes -r requirements.lock -r requirements-build.lock
	@echo "Installing Chaos Console" >&2
	@$(INSTALL) --no-build-isolation --editable .
	@$(BIN)/python -m compileall -q console
	@touch $@

.venv/dev.stamp: .venv/run.stamp requirements-dev.lock
	@echo "Installing development tools" >&2
	@$(INSTALL) --require-hashes -r requirements-dev.lock
	@touch $@
endif

run: .venv/run.stamp ## Install into .venv and open the console
	@$(BIN)/python -m console $(ARGS)

demo: .venv/run.stamp ## Run a guided demo
	@$(BIN)/python -m console demo $(ARGS)

test: .venv/dev.stamp ## Run the quick tests (slow tests: ARGS=--rest, ARGS=--longest)
	@$(BIN)/python -m tests.tools.run $(ARGS)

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
COVERED := util model cluster detect diagnose sim/scenarios storage tikv reports experiments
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
	@$(BIN)/python -m console eval --quick $(ARGS)

# Failing inputs are saved in tests/fuzz/corpus.
MINUTES := 10
fuzz: .venv/dev.stamp ## Fuzz the parsers and detectors (MINUTES=10 SEED=1)
	@nice -n 19 $(BIN)/python -m tests.fuzz --minutes $(MINUTES) --seed $(or $(SEED),1) $(ARGS)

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

screenshots: .venv/dev.stamp ## Regenerate screenshots and the GIF (requires DejaVu Sans Mono)
	@$(BIN)/python -m tests.tools.screenshots

nettools: .venv/run.stamp ## Build the fault helper image
	@$(BIN)/python -m console nettools $(ARGS)

lock: ## Update lock files after editing pyproject.toml (requires uv)
	uv pip compile --quiet --universal --python-version 3.11 --generate-hashes --no-header -o requirements.lock pyproject.toml
	uv pip compile --quiet --universal --python-version 3.11 --generate-hashes --no-header -c requirements.lock --group dev -o requirements-dev.lock pyproject.toml
	uv pip compile --quiet --universal --python-version 3.11 --generate-hashes --no-header -c requirements-dev.lock --group build -o requirements-build.lock

.PHONY: FORCE help run demo test test-kernel test-real check cov crash soak bench bystander fuzz eval-quick library library-live screenshots nettools lock
