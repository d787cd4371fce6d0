# Set-up in two commands: `make quickstart`, `make test`. pip's own settings (PIP_INDEX_URL, pip.conf, ...) are honoured.
# If python3 is not the Python of .python-version, the installation takes another. One that you name here is never replaced.
PYTHON ?= $(firstword $(foreach name,python3 python3.14,$(shell \
	$(name) -c 'import sys; sys.exit(sys.version_info < (3, 7))' 2>/dev/null && echo $(name))) python3)
VENV ?= .venv
TORCH_SPEC ?= torch==2.16.0
INSTALLER ?= uv
RUNS ?= runs
PACKAGE_VENV ?= .venv-package
GPU_VENV ?= .venv-gpu
FLASH_ATTN_SPEC ?= flash-attn==2.8.3.post2
# `CHECK_MACHINE=no` checks only Python, to install for another machine.
CHECK_MACHINE ?= yes

BIN := $(VENV)/bin
AWKWARD_VENV := $(PACKAGE_VENV)/My Projects/minrl (1)/größe
COMPILE := yes
TORCH := $(VENV)/.torch
STAMP := $(VENV)/.installed
DEVELOP := $(VENV)/.develops
# What needs more than a plain install: a service, another engine, a device, or a lot of time.
ELSEWHERE := postgres or chaos or gpu or fetch or machines
SLOW := long or deepspeed or upstream
# `CORE=` leaves out what `make test` has run.
CORE ?= yes
REMAINING := $(if $(CORE),, and not core)
TEST_TOOLS := pytest pytest-timeout pytest-xdist hypothesis jsonschema pillow nbformat nbclient playwright axe-playwright-python
TEST_TOOLS += httpx botocore
RESULT_TESTS := tests/analysis tests/analysis/imports tests/dashboards tests/core tests/api/test_results.py tests/records/tracking
SWEEP_TESTS := tests/test_main_path.py tests/sweeps/test_sweep.py tests/sweeps/test_interrupt.py tests/sweeps/ray_tune/test_tuner.py tests/dashboards/test_ui.py
LOCKED_EXTRAS := gpu data notebooks cluster s3 wandb
PYTEST = OMP_NUM_THREADS=1 $(BIN)/python -m pytest
# A file of tests at a time, in the order that tests/conftest.py gives. On two cores: the long tests wait for other programs
# nearly half of the time, so a third process uses what the cores have left.
BY_FILE := --dist loadfile --no-loadscope-reorder
# Creates the environment $(1) if it is missing, checks it, and adds uv. A Python before 3.7 cannot read the script.
define CREATE_ENVIRONMENT
@"$(PYTHON)" -c 'import runpy, sys; \
	sys.version_info < (3, 7) and sys.exit("error: minrl needs Python 3.14, and %s is %s: install one, and give make " \
	"its path as PYTHON=..." % (sys.executable, sys.version[:3])); \
	sys.path.insert(0, ""); runpy.run_module("tools.install_python", run_name="__main__")' \
	"$(1)" $(2) $(if $(filter file,$(origin PYTHON)),,--this-python)
"$(1)/bin/python" -m pip install --disable-pip-version-check --constraint constraints.txt uv
endef
INSTALL_TORCH = -m tools.install_torch "$(TORCH_SPEC)" --installer $(INSTALLER)

ifneq ($(words $(VENV) $(GPU_VENV)),2)
$(error make cannot use a space in VENV or GPU_VENV: give a path without one, such as a relative path or a link)
endif

.DEFAULT_GOAL := help
.PHONY: help install develop quickstart lint test test-fast test-long test-vllm test-package test-all test-gpu chaos
.PHONY: test-upstream bench docs notebooks gpu-report environments clean install-gpu gpu-lock
.PHONY: guides site flash-attn

help: ## List the targets
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | awk -F ':.*## ' '{printf "  make %-12s %s\n", $$1, $$2}'
	@echo "Variables: PYTHON=$(PYTHON) VENV=$(VENV) TORCH_SPEC=$(TORCH_SPEC) INSTALLER=$(INSTALLER) (or pip) RUNS=$(RUNS)"

install: $(STAMP) ## Create VENV with what a user needs on a CPU

# An environment of its own, because vLLM needs other versions than constraints.txt.
install-gpu flash-attn test-gpu gpu-report: BIN := $(GPU_VENV)/bin
install-gpu: ## Create GPU_VENV with vLLM for CUDA, datasets and notebooks, from constraints-gpu.txt
	$(call CREATE_ENVIRONMENT,$(GPU_VENV),$(if $(filter no,$(CHECK_MACHINE)),,--gpu))
	$(ADD) --constraint constraints-gpu.txt --editable ".[gpu,data,notebooks]"
	@echo "Optional: make flash-attn. If it fails, the environment still works."
	@echo "Next: source $(BIN)/activate"

flash-attn: ## Add flash-attn to GPU_VENV if it builds and passes a test on the GPU (needs nvcc)
	@test -x $(BIN)/minrl || { echo "error: minrl is not installed in $(GPU_VENV): run make install-gpu first" >&2; exit 2; }
	$(BIN)/python -m tools.install_flash_attn "$(FLASH_ATTN_SPEC)"

# `===` rules out the builds of torch for CPUs, which some indexes offer under the same version.
gpu-lock: $(STAMP) ## Rewrite constraints-gpu.txt with the newest versions that pyproject.toml allows
	$(BIN)/uv pip compile pyproject.toml $(addprefix --extra=,$(LOCKED_EXTRAS)) --group gpu-tests --group gpu-report --upgrade --quiet --no-annotate \
		--python $(BIN)/python --python-platform x86_64-manylinux_2_35 --custom-compile-command "make gpu-lock" --output-file constraints-gpu.txt
	sed -i 's/^torch==/torch===/' constraints-gpu.txt

develop: $(DEVELOP) ## Add what tests and types need; the targets below do so by themselves

# torch comes first and alone, because its build depends on the machine. Later steps keep the installed one.
$(TORCH): .python-version
	$(call CREATE_ENVIRONMENT,$(VENV))
	$(BIN)/python $(INSTALL_TORCH)
	@touch $(TORCH)

# uv installs in seconds what takes pip minutes. It compiles all bytecode at once: otherwise each of the processes that start
# together would compile the same files.
WITH_uv = $(BIN)/python tools/run_uv.py pip install --python $(BIN)/python $(if $(COMPILE),--compile-bytecode)
WITH_pip = $(BIN)/python -m pip install $(if $(COMPILE),,--no-compile)
ADD = $(or $(WITH_$(INSTALLER)),$(error INSTALLER=$(INSTALLER): must be uv or pip))
ADD_GPU_TEST_TOOLS = $(ADD) --constraint constraints-gpu.txt --group gpu-tests

$(STAMP): pyproject.toml constraints.txt | $(TORCH)
	$(ADD) --constraint constraints.txt --editable .
	@touch $(STAMP)

$(DEVELOP): pyproject.toml constraints.txt | $(TORCH)
	$(ADD) --constraint constraints.txt --editable ".[dev]"
	@touch $(STAMP) $(DEVELOP)

# Python compiles the few files that a sweep imports, which is faster than compiling every package first.
quickstart: COMPILE :=
quickstart: export PYTHONDONTWRITEBYTECODE :=
quickstart: $(STAMP) ## Install, train 2 variants x 5 seeds on the CPU, write the report
	$(BIN)/minrl sweep demo --runs-dir "$(RUNS)"
	@echo
	@echo "Open the report in a browser:"
	@$(BIN)/minrl report demo --runs-dir "$(if $(filter /% ~%,$(firstword $(RUNS))),,$$PWD/)$(RUNS)"

lint: $(DEVELOP)
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/python -m tools.plain_python
	$(BIN)/lint-imports --no-cache --no-logo
	$(BIN)/mypy

test: $(DEVELOP) ## Before a commit: lint, types, the core's tests and one real sweep (about five minutes)
	@$(MAKE) --no-print-directory --jobs 2 --keep-going lint-to-file test-core; code=$$?; cat $(VENV)/lint.log; exit $$code

.PHONY: lint-to-file test-core
lint-to-file:
	@$(MAKE) --no-print-directory lint >$(VENV)/lint.log 2>&1

test-core: $(DEVELOP)
	@$(PYTEST) -n 2 $(BY_FILE) --durations 5 -m core

test-fast: $(DEVELOP) ## CI's tests that start no Ray, browser or server
	@$(PYTEST) -n 2 $(BY_FILE) --durations 5 -m "not ($(SLOW) or vllm or release or $(ELSEWHERE))$(REMAINING)"

test-long: $(DEVELOP) ## CI's tests that take long, those with DeepSpeed (g++), and tests/upstream
	$(PYTEST) -n 3 $(BY_FILE) --durations 10 -m "($(SLOW)) and not (vllm or release or $(ELSEWHERE))$(REMAINING)"

test-vllm release-with-vllm: BIN := $(GPU_VENV)/bin
test-vllm release-with-vllm: CHECK_MACHINE := no
test-vllm release-with-vllm: export CUDA_VISIBLE_DEVICES :=
test-vllm: install-gpu ## CI's tests with vLLM, and those that depend on PyTorch's version, in GPU_VENV but on a CPU
	$(ADD_GPU_TEST_TOOLS)
	$(PYTEST) -n 2 $(BY_FILE) --durations 10 -m "(vllm or both_environments) and not (release or $(ELSEWHERE))"

test-release: ## All that CI leaves out and that needs no GPU (hours)
	@$(MAKE) --no-print-directory --keep-going test-package release-on-cpu release-with-vllm test-rare test-oldest test-newest

# Their own processes share the cores, so these tests get twice the usual time.
.PHONY: test-release release-on-cpu release-with-vllm
release-on-cpu: $(DEVELOP) environments
	$(PYTEST) -n 2 $(BY_FILE) --timeout 1200 -m "release and not (vllm or $(ELSEWHERE))"

release-with-vllm: install-gpu ## The part of test-release for GPU_VENV: its tests with vLLM, and the trainer's core
	$(ADD_GPU_TEST_TOOLS)
	$(PYTEST) -n 2 $(BY_FILE) --timeout 1200 -m "release and (vllm or both_environments) and not ($(ELSEWHERE))"
	$(PYTEST) -n 2 $(BY_FILE) -m "core and not both_environments" tests/trainer

test-package: ## Build both wheels, install them, and use them without this folder
	$(call CREATE_ENVIRONMENT,$(AWKWARD_VENV))
	"$(AWKWARD_VENV)/bin/python" $(INSTALL_TORCH)
	"$(AWKWARD_VENV)/bin/python" tools/package_check.py

test-rare: $(DEVELOP) ## The tests that download models, kill runs at random, or need PostgreSQL or root
	$(PYTEST) -m "($(ELSEWHERE)) and not (gpu or vllm)"

# Each has an environment of its own, without constraints.txt.
test-oldest: ## Results and sweeps with the oldest allowed Ray, pandas, plotly and others
	$(PYTHON) -m tools.oldest_versions >.venv-oldest.txt
	@$(MAKE) --no-print-directory VENV=.venv-oldest LIMITS="--constraint .venv-oldest.txt" test-limits

test-newest: ## The same with the newest allowed versions
	@$(MAKE) --no-print-directory VENV=.venv-newest LIMITS="--upgrade" test-limits

.PHONY: test-rare test-oldest test-newest test-limits
test-limits: $(TORCH)
	$(ADD) $(LIMITS) --editable . "$(TORCH_SPEC)" $(TEST_TOOLS)
	$(PYTEST) -n 2 $(BY_FILE) -m "not ($(SLOW) or vllm or $(ELSEWHERE))" $(RESULT_TESTS)
	$(PYTEST) -n 2 $(BY_FILE) $(SWEEP_TESTS)

test-all: lint ## Every test that this machine can run
	$(BIN)/python -m pytest

# It names the files, because other tests import packages that GPU_VENV lacks. Without a GPU, pytest would skip all and succeed.
test-gpu: install-gpu ## The tests that need a CUDA device, in GPU_VENV with vLLM and DeepSpeed
	@$(BIN)/python -c 'import sys, torch; torch.cuda.is_available() or sys.exit("error: PyTorch finds no GPU: check nvidia-smi")'
	$(ADD_GPU_TEST_TOOLS)
	PATH="$(abspath $(BIN)):$$PATH" $(BIN)/python -m pytest -m gpu $$(grep -rlw --include='test_*.py' 'mark\.gpu' tests)

test-upstream: $(DEVELOP) ## What minrl works around in other libraries: a failing test means that a workaround can go
	$(PYTEST) tests/upstream

chaos: $(DEVELOP) ## 270 runs stopped, killed and damaged at random moments: docs/studies/reliability.md (25 minutes)
	OMP_NUM_THREADS=1 $(BIN)/python -m tools.chaos --page docs/studies/reliability.md

bench: $(DEVELOP) ## Speed on a CPU, compared with TRL: docs/studies/benchmarks.md (half an hour)
	$(BIN)/python -m benchmarks.bench --runs-dir "$(RUNS)"

docs: $(DEVELOP) ## Rewrite the references in docs/ from the code
	$(BIN)/python -m tools.documented --references

guides: $(DEVELOP) ## Run all commands of the README and the guides, and rewrite their outputs (20 minutes)
	$(BIN)/python -m tools.documented --guides

site: $(DEVELOP) ## Build the manual as a site with search, in build/site. A broken link is an error
	$(BIN)/python -m sphinx --quiet --fail-on-warning --nitpicky --conf-dir docs/site . build/site

notebooks: $(DEVELOP) ## Rewrite the references, the result tables and the notebooks (a minute; needs Chrome)
	$(BIN)/python -m tools.documented
	$(BIN)/python -m tools.refresh_notebooks

gpu-report: install-gpu ## Trials on a GPU, compared with TRL and vLLM alone: docs/studies/gpu_benchmarks.md (half an hour)
	$(ADD) --constraint constraints-gpu.txt --group gpu-report
	$(BIN)/python -m benchmarks.gpu.report

environments: $(STAMP) ## Add reasoning-gym to VENV (compiles one small package in C)
	$(ADD) --constraint constraints.txt --editable ".[environments]"

clean: ## Remove VENV and caches; runs stay
	rm -rf $(VENV) $(PACKAGE_VENV) .mypy_cache .ruff_cache .pytest_cache *.egg-info
	find . -name __pycache__ -type d -prune -exec rm -rf {} +
