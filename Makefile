# Every target works from a fresh clone. 'make help' lists them.
include cluster/lab/common.mk
.DEFAULT_GOAL := help
.PHONY: help demo debug test docs build deb release lint protos chaos paper bench check clean

help: ## list the targets
	@$(call list,Makefile,make ,15)

demo: ## run a whole cluster on this machine; IMAGES=DIR uses your images
	@cluster/install-dependencies.sh
	@BUILD_OPTIONS='$(BUILD_OPTIONS)' cluster/demo.sh

debug: ## build all programs as 'make test' does, in .build/debug
	@cluster/install-dependencies.sh
	swift build $(BUILD_OPTIONS)

test: export SFMEDIR_PART = $(shell cluster/test-targets.sh '$(FILTER)')
test: ## run all tests; FILTER=RaftTests builds and runs only those
	@cluster/install-dependencies.sh $(TEST_PACKAGES)
	swift build --build-tests $(BUILD_OPTIONS)
	@[ -n "$$SFMEDIR_PART" ] || [ -e "$${XDG_CACHE_HOME:-$$HOME/.cache}/sfmedir/encoder.safetensors" ] || \
	  .build/debug/sfmedir admin model fetch || echo "WARNING: the test of the real encoder is skipped"
	swift test --skip-build $(if $(FILTER),--filter '$(FILTER)')

SITE_PYTHON = .build-lab/site
docs: ## build the documentation site, in .build-site; SFMEDIR_BIN=folder with built programs
	@cluster/python-environment.sh $(SITE_PYTHON) cluster/site/requirements.txt
	@[ -n "$$SFMEDIR_BIN" ] || swift build $(BUILD_OPTIONS)
	$(SITE_PYTHON)/bin/python -m mkdocs build --config-file cluster/site/mkdocs.yml
	@echo 'Open file://$(CURDIR)/.build-site/index.html in a browser. The site needs no server.'

build: ## build all programs, optimised; FAULTS=1 lets them inject faults
	@cluster/install-dependencies.sh
	$(if $(FAULTS),SFMEDIR_FAULTS=1 )swift build -c release

deb: build ## make Debian packages and their repository, in .build-deb; SIGNING_KEY=fingerprint
	@cluster/install-dependencies.sh $(DEB_PACKAGES) lintian
	@cluster/packaging/build.sh

release: ## make packages for Debian 12 and 13, image, chart and wheel, in .build-release; needs root
	@cluster/packaging/release.sh

lint: ## check the format of Swift files, shell scripts, and new Python and JavaScript
	swift format lint --strict --parallel -r Package.swift Sources Tests \
	  cluster/lab/bench/rpc/grpc-swift/Sources
	@if command -v shellcheck >/dev/null; then \
	  shellcheck -x cluster/*.sh cluster/*/*.sh cluster/lab/*/*.sh cluster/lab/*/*/*.sh \
	    .ci/run Protos/generate.sh; \
	else echo 'SKIPPED: shellcheck is missing; shell scripts are not checked'; fi
	@$(MAKE) check WHAT=scripts

protos: ## generate C and Swift from Protos/*.proto
	@cluster/install-dependencies.sh
	Protos/generate.sh

chaos: ## break network, processes and disks of a cluster; SCENARIO=name ARGUMENTS=--random
	@cluster/install-dependencies.sh iproute2 nftables || echo 'chaos: packages are missing; trying without them'
	@$(FAULTY_PROGRAMS)
	@python3 -m cluster.chaos.run $(SCENARIO) $(ARGUMENTS)

PAPER_OPTIONS = --data '$(DATA)' --out '$(OUT)' --only '$(ONLY)' --train '$(TRAIN)'
paper: export PYTHONPATH = $(CURDIR)/Tests/Interop
paper: ## write the paper's tables beside ours; installs PyTorch (6 GB); DATA=folder with tmri
ifdef FROM
	@cluster/python-environment.sh $(PEERS)/.build-python $(PEERS)/requirements.txt
	@$(PEERS)/.build-python/bin/python -m cluster.lab.eval.paper.prepare '$(FROM)' '$(DATA)'
else
	@cluster/install-dependencies.sh gcc python3-dev
	@python3 -m cluster.lab.eval.paper --check $(PAPER_OPTIONS)
	@$(MAKE) check WHAT=paper DATA= OUT=
	@cluster/python-environment.sh $(PEERS)/.build-tahoe $(PEERS)/requirements-tahoe.txt
	@$(FAULTY_PROGRAMS)
	@exec $(PEERS)/.build-python/bin/python -m cluster.lab.eval.paper $(PAPER_OPTIONS)
endif

bench: ## measure a part, beside its peers; WHAT=name, or nothing for the list
	@$(MAKE) -f cluster/lab/bench.mk $(or $(WHAT),list)

check: ## run a check that 'make test' leaves out; WHAT=name, or nothing for the list
	@$(MAKE) -f cluster/lab/check.mk $(or $(WHAT),list)

clean: ## delete all builds
	rm -rf .build .build-asan .build-containers .build-coverage .build-deb .build-deb-debug \
	  .build-fuzz .build-machines .build-tsan .build-versions .build-docs .build-lab .build-protos \
	  .build-deb-key .build-release .build-servers .build-site \
	  cluster/lab/bench/masters/.build-etcd-load $(PEERS)/.build-* cluster/lab/.build-cache \
	  cluster/lab/bench/rpc/.build-grpc-cpp cluster/lab/bench/rpc/grpc-swift/.build
