# The developer's whole vocabulary: run, test, check, cov, crash, soak, bench, bystander, fuzz, eval-quick, library, library-live, screenshots, demo (and lock, after a change of pyproject).
PYTHON ?= python3
BIN := .venv/bin
# --no-deps: the lock is complete, and pip would otherwise look for newer versions of packages with extras and refuse them for want of a hash.
INSTALL := $(BIN)/python -m pip install --quiet --disable-pip-version-check --no-deps
.DEFAULT_GOAL := help
# Each of the many processes would compile its modules anew; the tests take 100 s longer then.
unexport PYTHONDONTWRITEBYTECODE

help:
	@echo "make run | test | check | cov | crash | soak | bench | bystander | fuzz | eval-quick | library | library-live | screenshots | demo | nettools"

CHECK_VERSION := -c 'import sys; sys.exit(sys.version_info < (3, 11))'
# pip writes INSTALLER after a package's files, but treats a partly unpacked package as installed.
CHECK_PACKAGES := (for package in .venv/lib/*/site-packages/*.dist-info; do test -f "$$package/INSTALLER" || exit 1; done)
# The stamp survives a Python upgrade, a moved clone and an interrupted update, which all break the environment.
REINSTALL := $(shell { $(BIN)/python -I -c 'import console' && $(CHECK_PACKAGES); } >/dev/null 2>&1 || echo FORCE)

.venv/run.stamp: requirements.lock requirements-build.lock pyproject.toml $(REINSTALL)
	@$(PYTHON) $(CHECK_VERSION) || { echo "Python 3.11 or newer is required; select one with PYTHON=..." >&2; exit 2; }
	@rm -f $@
	@{ $(BIN)/python $(CHECK_VERSION) && $(INSTALL) --help && $(CHECK_PACKAGES); } >/dev/null 2>&1 \
		|| { echo "Creating .venv" >&2; $(PYTHON) -m venv --clear .venv; } \
		|| { rm -rf .venv; echo "Failed to create .venv. On Debian or Ubuntu, install python3-venv and try again." >&2; exit 2; }
	$(INSTALL) --require-hashes -r requirements.lock -r requirements-build.lock
	$(INSTALL) --no-build-isolation --editable .
	@$(BIN)/python -m compileall -q console
	@touch $@

.venv/dev.stamp: .venv/run.stamp requirements-dev.lock
	$(INSTALL) --require-hashes -r requirements-dev.lock
	@touch $@

run: .venv/run.stamp
	@$(BIN)/python -m console $(ARGS)

demo: .venv/run.stamp
	@$(BIN)/python -m console demo $(ARGS)

test: .venv/dev.stamp
	@$(BIN)/python -m tests.run $(ARGS)

check: .venv/dev.stamp
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy
	$(BIN)/lint-imports

# Only packages whose tests wait for no clock: traced they took two and a half times their CPU time (28 s, 73 s). Measured: 89.6 %.
COVERED := util model cluster detect diagnose sim/scenarios storage tikv reports experiments
EXPERIMENTS := $(addprefix tests/experiments/test_,campaign_file.py validation.py load_ramp.py live_status.py)
COVERAGE_FLOOR := 86

cov: .venv/dev.stamp
	@$(BIN)/python -m pytest -q --no-header -n 2 $(patsubst %,tests/%,$(filter-out experiments,$(COVERED))) $(EXPERIMENTS) \
		$(patsubst %,--cov=console/%,$(COVERED)) --cov-branch --cov-report=term --cov-fail-under=$(COVERAGE_FLOOR) $(ARGS)

bench: .venv/dev.stamp
	@$(BIN)/python -m tests.bench $(ARGS)

# Real programs on the loopback: whether a console that watches changes their stops, starts and elections.
bystander: .venv/dev.stamp
	@$(BIN)/python -m tests.bystander $(PROGRAMS) $(ARGS)

eval-quick: .venv/run.stamp
	@$(BIN)/python -m console eval --quick $(ARGS)

# Every parser and the fold against what may come from outside; what is found is kept in tests/fuzz/corpus.
MINUTES := 10
SEED := 1
fuzz: .venv/dev.stamp
	@nice -n 19 $(BIN)/python -m tests.fuzz --minutes $(MINUTES) --seed $(SEED) $(ARGS)

library: .venv/dev.stamp
	@CHAOS_LIBRARY=all $(BIN)/python -m pytest -q -n 2 -m "not engine" tests/experiments/test_running.py $(ARGS)

# Needs a Docker engine; a quarter of an hour and more.
library-live: .venv/dev.stamp
	@CHAOS_LIBRARY=all $(BIN)/python -m pytest -q -n 2 --dist worksteal -m engine tests/engine/test_library.py $(ARGS)

# ENGINE=real: on stand-ins on a Docker engine. The same SEED goes on where it was broken off.
crash: .venv/dev.stamp
	@$(BIN)/python -m tests.crash --crashes $(or $(CRASHES),100) --engine $(or $(ENGINE),sim) $(if $(SEED),--seed $(SEED)) $(ARGS)

# Simulated hours; ARGS="--full --speed 10": over real wires, with journal and record. --why: of which types.
HOURS := 4
soak: .venv/dev.stamp
	@nice -n 19 $(BIN)/python -m tests.soak --hours $(HOURS) $(ARGS)

screenshots: .venv/dev.stamp
	@$(BIN)/python -m tests.screenshots

nettools: .venv/run.stamp
	@$(BIN)/python -m console nettools $(ARGS)

lock:
	uv pip compile --quiet --universal --python-version 3.11 --generate-hashes --no-header -o requirements.lock pyproject.toml
	uv pip compile --quiet --universal --python-version 3.11 --generate-hashes --no-header -c requirements.lock --group dev -o requirements-dev.lock pyproject.toml
	uv pip compile --quiet --universal --python-version 3.11 --generate-hashes --no-header -c requirements-dev.lock --group build -o requirements-build.lock

.PHONY: FORCE help run demo test check cov crash soak bench bystander fuzz eval-quick library library-live screenshots nettools lock
