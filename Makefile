# Everything a developer or CI runs. `make help` lists the targets.
SHELL := /bin/sh
.DEFAULT_GOAL := help
VENV := .venv
BIN := $(VENV)/bin
ADAPTERS := .venv-adapters
LOWEST := .cache/lowest
NEWEST_TORCH := .cache/newest-torch
OLDEST_SCRIPT := .cache/oldest-script
# Tests also wait for their processes, so two cores keep three workers busy.
WORKERS ?= $(if $(filter 1 2,$(shell getconf _NPROCESSORS_ONLN)),3,4)
# Run tests in parallel, with work stealing. These tests must not reach your cluster.
PYTEST := KUBECONFIG=/dev/null $(BIN)/python -m pytest --numprocesses $(WORKERS) --dist worksteal
TWO_WORKERS := --numprocesses 2 --dist worksteal
BY_FILE := --numprocesses 2 --dist loadfile
PROCESS_TESTS := tests/integration tests/contract tests/released tests/portable
# Tests start many processes that import the same modules, so always cache bytecode.
unexport PYTHONDONTWRITEBYTECODE
# Some parts of suites leave out their slow tests, unless they run with their suite.
QUICK := -m "not slow"
# One real job for each workload and each kind of upload. Fine-tuning itself needs PyTorch, so test-torch has it.
CELL := tests/contract/test_contract.py::test_a_cell_gives_what_undisturbed_processes_give
REAL_JOBS := $(patsubst %,'$(CELL)[%]',Study-member-masked-undisturbed Boosting-host-plain-undisturbed Scaffold-host-plain-killed) \
  tests/integration/workloads/test_images_and_texts.py
SUITES := test test-processes test-torch test-references test-services test-packages test-api test-kind
TORCH_TESTS := $(patsubst %,tests/adapters/test_%.py,scripts script_alone script_watch torch_defaults torch_internals torch_steps torch_tensors \
  pretrained chat_tokens unusual_bases halves) \
  $(addprefix tests/adapters/test_released.py::,test_trainers_continue_with_their_stored_optimizers test_a_script_continues_with_its_stored_optimizer_and_schedule)
# These need libraries that the environment of test-lowest lacks.
FRAMEWORK_TESTS := $(patsubst %,tests/adapters/test_%.py,bases_at_members federate_lightning federate_transformers script_shards progress monai) \
  tests/adapters/test_released.py::test_ranks_continue_with_their_stored_optimizers_and_schedules
RANK_TESTS = tests/adapters/test_rank_restarts.py $(if $(QUICK),,tests/adapters/test_released.py -k rank)
REAL_PROJECT := tests/integration/federation/test_project_jobs.py::test_an_analysis_equals_that_of_the_files_and_the_sites_know_who_asked
REFUSAL_TESTS := tests/unit/agent tests/unit/client/policy tests/integration/agent/test_running.py \
  $(patsubst %,tests/integration/federation/test_%.py,budget code mandates refusals) $(REAL_PROJECT) \
  --deselect tests/integration/federation/test_mandates.py::test_no_task_of_
INVARIANT_TESTS := $(addprefix tests/unit/,agent aggregator client/policy client/secure operator/core workloads/tables/pooled)
LOWEST_TESTS := $(addprefix tests/unit/,protocol workloads/trees/boosting client/datasets workloads/tables operator/adapters/kube repo/test_library_internals.py) \
  tests/contract tests/released/test_algorithms.py tests/released/test_federation.py
DISTRIBUTIONS := protocol operator images/client images/aggregator cli
COMPILERS := .cache/image-client-cuda .cache/cuda13
SEAWEEDFS := .cache/seaweedfs
WEED ?= $(SEAWEEDFS)/bin/weed
TRAEFIK ?= .cache/traefik/bin/traefik
RSCRIPT ?= .cache/r/bin/Rscript
POSTGRES ?= .cache/postgres/bin
WINDOWS := .cache/windows
export KUBEBUILDER_ASSETS ?= $(CURDIR)/.cache/kubernetes/bin
API_SERVER := $(KUBEBUILDER_ASSETS)/kube-apiserver
export PATH := $(PATH):$(CURDIR)/.cache/kubernetes/bin
MAMBA ?= $(shell command -v micromamba || command -v mamba || command -v conda)
# Install from conda-forge: $(call CONDA,FOLDER) PACKAGES
CONDA = "$(or $(MAMBA),$(error $(1) comes from conda-forge; install micromamba))" create --yes --quiet --prefix "$(abspath $(1))" --override-channels --channel conda-forge
DOCKER ?= docker
# A registry name that cannot exist, so that a missing image is never pulled from a third party.
REGISTRY ?= fedjob.invalid
TAG ?= $(shell cat VERSION)
IMAGE_FOLDERS := operator images/client images/aggregator images/server images/code
DOCKER_BUILD = $(if $(PUSH),mkdir -p build &&) $(DOCKER) build $(DOCKER_BUILD_FLAGS) $(IMAGE_PLATFORMS:%=--platform %) $(if $(PYTHON_BASE),--build-arg BASE=$(PYTHON_BASE)) --build-arg VERSION=$(TAG)
# With PUSH=1, images are pushed with SBOM and provenance, and build/IMAGE.json has their digests.
PUSH_FLAGS = $(if $(PUSH),--push --sbom=true --provenance=mode=max --metadata-file build/$(1).json)
DIGEST = $$(sed -n 's/.*"containerimage.digest": "\(sha256:[0-9a-f]*\)".*/\1/p' build/$(1).json)
CPU_PLATFORMS := linux/amd64,linux/arm64
# client-torch-cpu only builds for arm64 if its packages from conda-forge are pinned for it.
CONDA_PLATFORMS := $(if $(wildcard requirements/image-client-torch-cpu.arm64.conda),$(CPU_PLATFORMS),linux/amd64)
RENDER = helm template fedjob $(1) --namespace fedjob-system --kube-version 1.35.0 --no-hooks --set createNamespace=true
# Paths of generated files.
GENERATED := docs protocol/src/fedjob_protocol/_registry/builtin.py crds charts/fedjob/files dist
PROJECTS := VERSION hatch_build.py pyproject.toml $(addsuffix /pyproject.toml,$(DISTRIBUTIONS) agent workloads)
# Numba's last wheels for Intel Macs are for Python 3.13.
INTEL_MAC := $(filter Darwin-x86_64,$(shell uname -s)-$(shell uname -m))
NEWEST := $(if $(INTEL_MAC),13,15)
# The first interpreter in the supported range; PYTHON=… overrides it.
PYTHON ?= $(shell for p in python3.14 python3.13 python3.12 python3.11 python3.15 python3 python; do \
  if $$p -c 'import sys; sys.exit(not (3, 11) <= sys.version_info[:2] <= (3, $(NEWEST)))' 2>/dev/null; then echo $$p; break; fi; done)
# uv is ten times faster than pip and installs Python if needed. pip is the fallback.
UV := $(shell command -v uv)
# Requirements files are complete, so skip resolution: pip may prefer a release newer than the pinned one and then
# reject its hash. On a terminal, make sets MAKE_TERMERR, and the installation shows its progress.
INSTALL = $(if $(UV),$(UV) pip install --python $(1)/bin/python,$(1)/bin/python -m pip install --disable-pip-version-check) $(if $(MAKE_TERMERR),,--quiet) --no-deps
CREATE = $(if $(UV),$(UV) venv --quiet --seed --allow-existing --python $(or $(PYTHON),$(if $(INTEL_MAC),3.13,3.14)),$(PYTHON) -m venv)

##@ Use it
.PHONY: help demo demo-cluster lab images image-cuda image-torch image-torch-cpu run
help: ## Show this help
	@awk 'BEGIN {FS = ":.*## "} /^##@/ {printf "\n%s\n", substr($$0, 5)} /^[a-z0-9-]+:.*## / {printf "  %-18s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

demo: $(VENV)/.run ## Set everything up and run a federated job: 5 clients, 20 rounds, real data
	@$(BIN)/fedjob run examples/01-minimal.yaml $(ARGS)

demo-cluster: ## Run that job on a kind cluster of its own, or on KIND_CLUSTER_NAME (needs docker, kind, kubectl, helm)
	@REGISTRY="$(REGISTRY)" TAG="$(TAG)" examples/demo-cluster.sh

lab: $(VENV)/.run ## Start three clients (8001-8003) and an aggregator (9000) to talk to with curl
	@$(BIN)/fedjob lab $(ARGS)

images: $(if $(filter 1,$(TORCH)),image-torch image-torch-cpu) ## Build the images of operator, client, aggregator, server and code; TORCH=1 adds both with PyTorch; REGISTRY=registry.example.org/me names yours (needs docker)
	@for program in $(IMAGE_FOLDERS); do \
	  $(DOCKER_BUILD) $(call PUSH_FLAGS,$${program#images/}) \
	    --file $$program/Dockerfile $$(test $$program != images/client || echo --target client) \
	    --tag $(REGISTRY)/$${program#images/}:$(TAG) . || exit 1; done

image-cuda: ## Build the client's image for NVIDIA GPUs: client-cuda (needs docker)
	$(DOCKER_BUILD) $(call PUSH_FLAGS,client-cuda) --file images/client/Dockerfile --target client-cuda --tag $(REGISTRY)/client-cuda:$(TAG) .

image-torch: ## Build the client's image with PyTorch and the GPU kernels: client-torch (needs docker)
	$(DOCKER_BUILD) $(call PUSH_FLAGS,client-torch) --file images/client/Dockerfile --build-arg SKIP_CLIENT_CUDA=1 --target client-torch --tag $(REGISTRY)/client-torch:$(TAG) .

image-torch-cpu: ## Build the client's image with PyTorch but without CUDA: client-torch-cpu (needs docker)
	$(DOCKER_BUILD) $(call PUSH_FLAGS,client-torch-cpu) --file images/client/torch-cpu.Dockerfile --tag $(REGISTRY)/client-torch-cpu:$(TAG) .

run: $(VENV)/.dev ## Run the operator here, against the cluster of your kubeconfig
	$(BIN)/fedjob-operator --reach api-proxy --namespace fedjob-system --host 127.0.0.1 $(ARGS)

##@ Work on it
.PHONY: init fmt lint types generate verify docs docs-serve dist requirements bench clean
init: $(VENV)/.dev ## Set up .venv with the programs and the test and lint dependencies

fmt: $(VENV)/.dev ## Format the code
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix --quiet .

lint: $(VENV)/.dev ## Lint: style, layers, shell scripts
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/lint-imports --no-cache
	$(BIN)/shellcheck .ci/* requirements/compile images/client/*.sh examples/demo-cluster.sh tests/device/*.sh

types: $(VENV)/.dev ## Check the types
	$(BIN)/mypy

generate: $(VENV)/.dev ## Regenerate the files derived from the code
	$(BIN)/python docs/generate.py

verify: generate ## Fail if a generated file is not up to date
	@git diff --exit-code -- $(GENERATED) || { echo "generated files differ: commit the result of 'make generate'"; exit 1; }
	@test -z "$$(git ls-files --others --exclude-standard $(GENERATED))" || { echo "generated files are not committed"; exit 1; }

docs: .cache/docs/.installed ## Build the site of the manual into build/site, and fail on a broken link
	.cache/docs/bin/python docs/assemble_site.py
	.cache/docs/bin/zensical build --strict --clean --config-file build/mkdocs.yml

docs-serve: docs ## Show the manual, with its search, at http://127.0.0.1:8000 (PORT=…)
	.cache/docs/bin/python -m http.server --bind 127.0.0.1 --directory build/site $(or $(PORT),8000)

dist: ## Render the chart to dist/install.yaml (needs helm)
	@{ echo '# Made from the chart by `make dist`: change the chart, not this file.'; \
	  $(call RENDER,charts/fedjob); } > dist/install.yaml.new || { rm dist/install.yaml.new; exit 1; }
	@mv dist/install.yaml.new dist/install.yaml

requirements: ## Recompile requirements/*.txt (needs uv; ARGS=--upgrade updates versions)
	requirements/compile $(ARGS)

bench: $(VENV)/.dev ## Measure rounds, uploads, memory, standbys and regression side by side (docs/reference/performance.md)
	$(BIN)/python -m bench $(ARGS)

clean: ## Remove the virtual environments and caches
	rm -rf $(VENV) $(ADAPTERS) .cache .pytest_cache .mypy_cache .ruff_cache .hypothesis
	find . -name __pycache__ -type d -prune -exec rm -rf {} +

##@ Test it (CONTRIBUTING.md); ARGS go to pytest, and ARGS=--whole runs all cases of each matrix
.PHONY: test test-processes test-torch test-references test-services test-packages test-api test-kind test-all test-gpu soak
test: $(VENV)/.dev ## Needs nothing: the unit tests and a few real jobs
	$(PYTEST) -m "not (slow or costly or public)" $(REAL_JOBS) tests/unit $(ARGS)

test-processes: test-integration test-slow test-local-faults ## Needs loopback and the git history: real programs, killed ones, and the data of releases
test-torch: test-adapters test-device test-ranks ## Needs 15 GB and g++: PyTorch, Flower, an emulated GPU, and ranks on the oldest and the newest PyTorch
test-references: test-r test-accountant test-public ## Needs micromamba and the public data: comparisons with R, dp-accounting and OpenDP
test-services: test-stores test-postgres test-manual ## Needs micromamba, npm and Chromium: an object store, PostgreSQL, and the manual in a browser
test-packages: test-install test-lowest test-compile test-wine ## Needs a package index, uv and Wine: wheels, the lowest versions, CUDA's compilers, Windows' Python
test-api: test-operator test-chart test-platforms test-api-faults ## Needs micromamba and Go: the operator, the charts and Kueue on a real API server
test-kind: e2e e2e-faults ## Needs docker, kind, kubectl and helm: jobs on one and two clusters, with killed pods and stopped nodes
test-processes test-torch test-references test-packages: QUICK :=

test-all: $(VENV)/.dev ## Run each suite above that has not passed since its files changed (AGAIN=1: all)
	@$(BIN)/python -m tests.suites $(if $(AGAIN),--again) $(SUITES)

test-gpu: $(VENV)/.dev ## Needs a GPU: the kernels and PyTorch's jobs on it
	@if $(BIN)/python -m fedjob_client._gpu; then $(MAKE) --no-print-directory $(VENV)/.cuda; fi
	$(BIN)/python -m pytest tests/gpu $(ARGS)
	@if $(BIN)/python -m fedjob_client._gpu; then $(MAKE) --no-print-directory $(ADAPTERS)/.dev && \
	  FEDJOB_TEST_DEVICE=cuda $(ADAPTERS)/bin/python -m pytest tests/device $(ARGS); fi

soak: $(VENV)/.dev ## Kill and stop processes of ten jobs for half an hour (ARGS="--minutes 5")
	$(BIN)/python -m tests.faults.soak $(ARGS)

# The parts of the suites.
.PHONY: test-integration test-simulator test-slow test-local-faults test-adapters test-device test-ranks test-r test-accountant test-public test-stores test-postgres test-manual test-install test-lowest test-compile test-wine test-operator test-chart test-platforms test-api-faults e2e e2e-faults
test-integration: $(VENV)/.dev test-simulator
	$(PYTEST) -m "costly and not (slow or public)" tests/unit $(ARGS)
	$(PYTEST) -m "not (slow or public)" $(REAL_JOBS:%=--deselect %) $(PROCESS_TESTS) $(ARGS)
	$(PYTEST) -m "not slow" tests/faults/test_bad_links.py $(ARGS)

test-simulator: $(VENV)/.dev
	NUMBA_ENABLE_CUDASIM=1 $(PYTEST) $(QUICK) tests/gpu $(ARGS)

test-slow: $(VENV)/.dev
	$(PYTEST) -m "slow and not public" tests/unit $(PROCESS_TESTS) $(ARGS)

test-local-faults: $(VENV)/.dev
	$(BIN)/python -m pytest $(TWO_WORKERS) --ignore tests/faults/api tests/faults $(ARGS)

test-adapters: $(ADAPTERS)/.dev
	$(ADAPTERS)/bin/python -m pytest $(TWO_WORKERS) $(QUICK) tests/adapters $(ARGS)

test-device: $(ADAPTERS)/.dev
	FEDJOB_TEST_DEVICE=emulated $(ADAPTERS)/bin/python -m pytest $(TWO_WORKERS) $(QUICK) tests/device $(ARGS)

test-ranks: $(LOWEST)/.dev $(NEWEST_TORCH)/.dev
	PYTHONPATH=$(CURDIR)/tests/support/sharding_on_cpus $(LOWEST)/bin/python -m pytest $(TWO_WORKERS) $(QUICK) $(RANK_TESTS) $(ARGS)
	$(NEWEST_TORCH)/bin/python -m pytest $(TWO_WORKERS) $(QUICK) $(RANK_TESTS) $(ARGS)

test-r: $(VENV)/.dev $(RSCRIPT)
	RSCRIPT="$(abspath $(RSCRIPT))" $(BIN)/python -m pytest $(BY_FILE) tests/r $(ARGS)

test-accountant: $(VENV)/.dev .cache/references/.installed
	$(BIN)/python -m pytest tests/references $(ARGS)

test-public: $(VENV)/.dev
	$(PYTEST) -m "public$(if $(QUICK), and not slow)" tests/unit/workloads/tables tests/integration $(ARGS)

test-stores: $(VENV)/.dev $(WEED)
	WEED="$(abspath $(WEED))" $(BIN)/python -m pytest tests/stores $(ARGS)

test-postgres: $(VENV)/.dev $(POSTGRES)/initdb
	FEDJOB_TEST_POSTGRES="$(abspath $(POSTGRES))" $(BIN)/python -m pytest tests/postgres $(ARGS)

test-manual: $(VENV)/.dev docs
	$(BIN)/python -m pytest tests/manual $(ARGS)

test-install: $(VENV)/.dev
	$(BIN)/python -m pytest $(TWO_WORKERS) $(QUICK) tests/install $(ARGS)

test-lowest: $(LOWEST)/.dev $(OLDEST_SCRIPT)/.installed
	OLDEST_SCRIPT_PACKAGES=$(OLDEST_SCRIPT) KUBECONFIG=/dev/null $(LOWEST)/bin/python -m pytest $(TWO_WORKERS) -m "not (slow or public)" \
	  -W ignore::DeprecationWarning $(LOWEST_TESTS) $(TORCH_TESTS) tests/oldest $(ARGS)

test-compile: $(VENV)/.dev $(COMPILERS:%=%/.installed)
	$(BIN)/python -m pytest --numprocesses 2 tests/compile $(ARGS)

test-wine: $(VENV)/.dev $(WINDOWS)/.libraries
	$(BIN)/python -m pytest tests/wine $(ARGS)

test-operator: $(VENV)/.dev $(API_SERVER)
	$(BIN)/python -m pytest $(BY_FILE) tests/api $(ARGS)

test-chart: $(VENV)/.dev $(API_SERVER)
	$(BIN)/python -m pytest $(BY_FILE) tests/chart $(ARGS)

test-platforms: $(VENV)/.dev $(API_SERVER) $(TRAEFIK)
	TRAEFIK="$(abspath $(TRAEFIK))" $(BIN)/python -m pytest tests/platforms $(ARGS)

test-api-faults: $(VENV)/.dev $(API_SERVER)
	$(BIN)/python -m pytest tests/faults/api $(ARGS)

e2e: $(VENV)/.dev $(ADAPTERS)/.dev $(WEED)
	WEED="$(abspath $(WEED))" $(BIN)/python -m pytest tests/e2e --ignore tests/e2e/faults $(ARGS)

# FEDJOB_E2E_WORKERS_COMMAND gives a cluster that you provide its two workers.
e2e-faults: $(VENV)/.dev
	$(FEDJOB_E2E_WORKERS_COMMAND)
	$(BIN)/python -m pytest tests/e2e/faults $(ARGS)

# Selections from the suites. CI runs the last five for each commit.
.PHONY: test-unit test-contract test-faults test-invariants test-refusals test-torch-quick test-crd e2e-smoke
test-unit: $(VENV)/.dev
	$(PYTEST) -m "not (slow or public)" tests/unit $(ARGS)

test-contract: $(VENV)/.dev
	$(PYTEST) tests/contract $(ARGS)

test-faults: test-local-faults test-api-faults

test-invariants: $(VENV)/.dev
	$(PYTEST) -m "costly and not (slow or public)" $(INVARIANT_TESTS) $(ARGS)
	$(PYTEST) -m "not (slow or public)" $(REAL_JOBS:%=--deselect %) $(PROCESS_TESTS) tests/faults/test_bad_links.py $(ARGS)

test-refusals: $(VENV)/.dev
	$(PYTEST) -m slow $(REFUSAL_TESTS) $(ARGS)

test-torch-quick: $(ADAPTERS)/.dev
	$(ADAPTERS)/bin/python -m pytest $(TWO_WORKERS) -m "not slow" $(TORCH_TESTS) $(FRAMEWORK_TESTS) $(ARGS)

test-crd: $(VENV)/.dev $(API_SERVER)
	$(BIN)/python -m pytest $(BY_FILE) tests/api/test_crd_*.py tests/api/test_released.py tests/api/test_login_like_kubectl.py $(ARGS)

# The first test builds and loads the images, so the tag tells the second that they are on the nodes.
e2e-smoke: $(VENV)/.dev
	FEDJOB_E2E_TAG=$(or $(FEDJOB_E2E_TAG),e2e) $(BIN)/python -m pytest tests/e2e/test_quickstart.py tests/e2e/test_killed_pods.py $(ARGS)

##@ Release it (docs/contribute/releasing.md)
.PHONY: release-record release-version release-images release-sign release-chart release-packages
release-version: $(VENV)/.dev ## Write a new version into all files: NEW=0.2.0 (needs helm)
	@test -n "$(NEW)" || { echo "name the new version: make release-version NEW=0.2.0"; exit 1; }
	git grep -lF "$$(cat VERSION)" -- VERSION protocol/src/fedjob_protocol/_codes/routes.py README.md charts 'docs/*.md' examples images ':!docs/contribute/releasing.md' ':!docs/reference/upgrading.md' ':!docs/reference/performance.md' ':!images/*/src/*' \
	  | xargs sed -i.old "s/$$(sed 's/\./\\./g' VERSION)/$(NEW)/g"
	find VERSION* protocol README.md* charts docs examples images -name '*.old' -delete
	$(MAKE) --no-print-directory generate dist

release-record: $(VENV)/.dev $(ADAPTERS)/.dev $(API_SERVER) ## Record a release in tests/released: NAME=0.2.0 [COMMIT=HEAD]
	@test -n "$(NAME)" || { echo "name the release: make release-record NAME=0.2.0"; exit 1; }
	$(BIN)/python -m tests.released.recording $(NAME) $(or $(COMMIT),HEAD)

release-images: ## Build and push all images, with SBOM and provenance, those for CPUs also for arm64; REGISTRY=… (needs docker buildx and QEMU)
	$(MAKE) --no-print-directory images PUSH=1 TORCH= IMAGE_PLATFORMS=$(CPU_PLATFORMS)
	$(MAKE) --no-print-directory image-torch-cpu PUSH=1 IMAGE_PLATFORMS=$(CONDA_PLATFORMS)
	$(MAKE) --no-print-directory image-cuda image-torch PUSH=1 IMAGE_PLATFORMS=linux/amd64

release-sign: ## Sign every image that release-images pushed (needs cosign)
	for file in build/*.json; do image=$$(basename "$$file" .json); digest=$(call DIGEST,$$image); \
	  test -n "$$digest" || { echo "$$file has no digest: run make release-images"; exit 1; }; \
	  cosign sign --yes "$(REGISTRY)/$$image@$$digest" || exit 1; done

release-chart: ## Package the charts and render the operator's, with the digests of the images that release-images pushed (needs helm)
	rm -rf build/fedjob
	cp -R charts/fedjob build/fedjob
	sed -e "s|^registry: .*|registry: $(REGISTRY)|" \
	  -e "/repository: operator/,/digest:/s|digest: \"\"|digest: $(call DIGEST,operator)|" \
	  -e "/repository: client/s|digest: \"\"|digest: $(call DIGEST,client)|" \
	  -e "/repository: aggregator/s|digest: \"\"|digest: $(call DIGEST,aggregator)|" \
	  charts/fedjob/values.yaml > build/fedjob/values.yaml
	@test "$$(grep -cE 'digest: sha256:[0-9a-f]{64}' build/fedjob/values.yaml)" = 3 || { echo "build/*.json lack a digest"; exit 1; }
	helm package build/fedjob --destination build
	rm -rf build/fedjob-site
	cp -R charts/fedjob-site build/fedjob-site
	sed -e "s|^registry: .*|registry: $(REGISTRY)|" \
	  -e "/repository: client,/s|digest: \"\"|digest: $(call DIGEST,client)|" \
	  -e "/repository: client-torch,/s|digest: \"\"|digest: $(call DIGEST,client-torch)|" \
	  charts/fedjob-site/values.yaml > build/fedjob-site/values.yaml
	@test "$$(grep -cE 'digest: sha256:[0-9a-f]{64}' build/fedjob-site/values.yaml)" = 2 || { echo "build/*.json lack a digest"; exit 1; }
	helm package build/fedjob-site --destination build
	$(call RENDER,build/fedjob) > build/install.yaml

release-packages: $(VENV)/.dev ## Build the Python distributions into build/packages
	rm -rf build/packages
	@for folder in $(DISTRIBUTIONS); do \
	  cp LICENSE $$folder/LICENSE; \
	  (cd $$folder && $(CURDIR)/$(BIN)/python -m hatchling build --directory $(CURDIR)/build/packages); \
	  built=$$?; rm $$folder/LICENSE; test $$built = 0 || exit 1; done

# Set-up: a stamp per requirements file, so that a second call takes no time.
$(BIN)/python:
	@test -n "$(PYTHON)$(UV)" || { echo "fedjob needs Python 3.11 to 3.$(NEWEST)$(if $(INTEL_MAC), on an Intel Mac (Numba has no later wheels for it)) and found none on PATH; install one or call make with PYTHON=/path/to/python3.13"; exit 1; }
	$(CREATE) $(VENV)

$(VENV)/.run: $(BIN)/python requirements/run.txt $(PROJECTS)
	$(call INSTALL,$(VENV)) --compile --require-hashes -r requirements/run.txt
	$(call INSTALL,$(VENV)) --no-build-isolation $(DISTRIBUTIONS:%=-e ./%)
	@touch $@

$(VENV)/.dev: $(VENV)/.run requirements/dev.txt
	$(call INSTALL,$(VENV)) --compile --require-hashes -r requirements/dev.txt
	@touch $@

$(ADAPTERS)/.dev: requirements/adapters.txt $(PROJECTS)
	$(CREATE) $(ADAPTERS)
	@# Only a few of its 12,000 modules are imported, so compile them on demand.
	$(call INSTALL,$(ADAPTERS)) --no-compile --require-hashes -r requirements/adapters.txt
	$(call INSTALL,$(ADAPTERS)) --no-build-isolation $(DISTRIBUTIONS:%=-e ./%)
	@touch $@

$(LOWEST)/.dev: PYTHON = python3.11
$(LOWEST)/.dev: requirements/lowest.txt $(PROJECTS)
	$(CREATE) $(LOWEST)
	$(call INSTALL,$(LOWEST)) --no-compile --require-hashes -r requirements/lowest.txt
	$(call INSTALL,$(LOWEST)) --no-build-isolation $(DISTRIBUTIONS:%=-e ./%)
	@touch $@

$(NEWEST_TORCH)/.dev: requirements/newest-torch.txt $(PROJECTS)
	$(CREATE) $(NEWEST_TORCH)
	$(call INSTALL,$(NEWEST_TORCH)) --no-compile --require-hashes -r requirements/newest-torch.txt
	$(call INSTALL,$(NEWEST_TORCH)) --no-build-isolation $(DISTRIBUTIONS:%=-e ./%)
	@touch $@

$(OLDEST_SCRIPT)/.installed: requirements/oldest-script.txt | $(LOWEST)/.dev
	rm -rf $(@D)
	$(call INSTALL,$(LOWEST)) --no-compile --require-hashes --target $(@D) -r $<
	@touch $@

.cache/%/.installed: requirements/%.txt
	$(CREATE) $(@D)
	$(call INSTALL,$(@D)) --no-compile --require-hashes -r $<
	@touch $@

$(CURDIR)/.cache/kubernetes/bin/kube-apiserver:
	$(call CONDA,.cache/kubernetes) kubernetes-server=1.34 kubernetes-client=1.34 etcd kubernetes-helm=3

.cache/traefik/bin/traefik:
	$(call CONDA,.cache/traefik) traefik=3.7

.cache/r/bin/Rscript:
	$(call CONDA,.cache/r) r-base=4 \
	  r-cmprsk r-gmm r-haven r-jsonlite r-lme4 r-marginaleffects r-mass r-mets r-numderiv r-proc r-reticulate r-sandwich r-survey r-survival

.cache/postgres/bin/initdb:
	$(call CONDA,.cache/postgres) postgresql

$(WINDOWS)/python/python.exe:
	$(call CONDA,$(@D)) --platform win-64 python=3.12
	@# Wine would take lib for Lib, and Python's WMI queries do not work there.
	rm -rf $(@D)/lib $(@D)/DLLs/_wmi.pyd

$(WINDOWS)/.libraries: $(WINDOWS)/python/python.exe requirements/run.txt
	@test -n "$(UV)" || { echo "pip cannot install the libraries of another system; install uv"; exit 1; }
	$(UV) pip install --quiet --python $(BIN)/python --python-platform windows --python-version 3.12 --only-binary :all: \
	  --target $(WINDOWS)/python/Lib/site-packages --no-deps --require-hashes -r requirements/run.txt
	@touch $@

$(SEAWEEDFS)/bin/weed:
	$(call CONDA,$(SEAWEEDFS)) seaweedfs=4.18

$(VENV)/.cuda: $(VENV)/.dev requirements/image-client-cuda.txt
	$(call INSTALL,$(VENV)) --require-hashes -r requirements/image-client-cuda.txt
	@touch $@
