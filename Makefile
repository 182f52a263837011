# Every target works from a fresh clone. 'make help' lists them.
.DEFAULT_GOAL := help
.PHONY: help demo test coverage build protos lint bench bench-rpc bench-shadows bench-segments \
  bench-repair bench-metadata bench-failover bench-restart bench-model eval sim chaos chaos-ci \
  soak fuzz sanitize check-monitoring check-alerts check-ec2 check-containers deb machines \
  machines-ci machines-ec2 check-versions check-pacs check-reader check-trust check-federation \
  documentation paper paper-data check-paper clean

# Checks with real daemons run the programs of SFMEDIR_BIN, or build them.
CHAOS_PROGRAMS = [ -n "$$SFMEDIR_BIN" ] || swift build -c release

# Calls between daemons have deadlines. Simulations and arithmetic take all cores, so they run apart
# from the tests that make such calls, and of those only a few run at the same time.
CALL_TESTS = GatewayTests|DicomNetworkTests|AuditTests|KeyControlTests|SlaveCloudTests|EnrollmentTests|MasterCloudTests|MonitoringTests|PictureReadingTests|ImageOwnerTests|ImageUserTests|ClusterTests|InteropTests
FEW_TESTS = SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH=6
# Tests of the audit export need a receiver. Debian starts it at once, so only tests install it.
TEST_PACKAGES = rsyslog rsyslog-openssl
define RUN_TESTS
	$(FEW_TESTS) swift test --skip-build $(1) --filter '$(CALL_TESTS)'
	$(FEW_TESTS) swift test --skip-build $(1) --filter RPCTests
	swift test --skip-build $(1) --skip 'RPCTests|$(CALL_TESTS)'
endef

help: ## list the targets
	@sed -n 's/^\([a-z0-9-]*\):.*## \(.*\)/  make \1	\2/p' Makefile | expand -t 24

demo: ## run a whole cluster on this machine; IMAGES=DIR uses your images
	@cluster/install-dependencies.sh
	@BUILD_OPTIONS='$(BUILD_OPTIONS)' cluster/demo.sh

test: ## run all tests
	@cluster/install-dependencies.sh $(TEST_PACKAGES)
	swift build --build-tests $(BUILD_OPTIONS)
	@[ -e "$${XDG_CACHE_HOME:-$$HOME/.cache}/sfmedir/encoder.safetensors" ] || \
	  .build/debug/sfmedir model fetch || echo "WARNING: the test of the real encoder is skipped"
	$(call RUN_TESTS)

# Each process needs its own file: merging at exit corrupts the counters of inlined functions.
coverage: export LLVM_PROFILE_FILE = $(CURDIR)/.build-coverage/profiles/%p-%m.profraw
coverage: ## run all tests, compare each module with .ci/coverage.txt; ARGUMENTS=--update
	@cluster/install-dependencies.sh $(TEST_PACKAGES)
	swift build --build-tests --enable-code-coverage --scratch-path .build-coverage
	@rm -rf .build-coverage/profiles
	$(call RUN_TESTS,--scratch-path .build-coverage)
	@.ci/coverage.py .build-coverage $(ARGUMENTS)

build: ## build all programs, optimised
	@cluster/install-dependencies.sh
	swift build -c release

deb: build ## make the Debian packages, in .build-deb
	@cluster/install-dependencies.sh debhelper lintian
	@cluster/packaging/build.sh

protos: ## generate C and Swift from Protos/*.proto
	@cluster/install-dependencies.sh
	Protos/generate.sh

documentation: ## build the API documentation of RPC, Raft and SegmentStore, in .build-docs
	@cluster/install-dependencies.sh
	@cluster/documentation.sh RPC Raft SegmentStore

lint: ## check the format of Swift files, and shell scripts
	swift format lint --strict -r Package.swift Sources Tests cluster/lab/bench/rpc/grpc-swift/Sources
	@if command -v shellcheck >/dev/null; then \
	  shellcheck -x cluster/*.sh cluster/*/*.sh cluster/lab/*/*.sh cluster/lab/*/*/*.sh \
	    .ci/run Protos/generate.sh; \
	else echo 'lint: shellcheck is missing; shell scripts are not checked'; fi

bench: build ## measure cipher and shadows on one core; IMAGES=DIR adds a whole cluster
	@bin=$$(swift build -c release --show-bin-path) && $$bin/sfmedir-lab bench cipher --json \
	  && $$bin/sfmedir-lab bench shadows --json \
	  && if [ -n "$(IMAGES)" ]; then $$bin/sfmedir-lab bench e2e --images "$(IMAGES)" --json; fi

bench-rpc: ## compare the RPC with gRPC C++ and gRPC Swift 2; ARGUMENTS='--rounds 9'
	@cluster/install-dependencies.sh
	@cluster/lab/bench/rpc/setup.sh
	swift build -c release --product sfmedir-rpc-bench
	@cluster/lab/bench/rpc/run.py $(ARGUMENTS)

bench-shadows: build ## compare both shadow schemes with zfec, ISA-L and numpy; ARGUMENTS='--rounds 5'
	@cluster/install-dependencies.sh python3-zfec python3-numpy
	@cluster/lab/bench/shadows/run.py $(ARGUMENTS)

bench-segments: build ## compare segment files with the raw disk; DIR=folder on that disk
	@bin=$$(swift build -c release --show-bin-path) && $$bin/sfmedir-lab bench segments --dir "$(or $(DIR),$(CURDIR))" --json

bench-repair: build ## measure repair and queries while slaves fail; ARGUMENTS='--images 500'
	@bin=$$(swift build -c release --show-bin-path) && $$bin/sfmedir-lab bench repair --json $(ARGUMENTS)

bench-metadata: build ## compare the masters' reads and writes with etcd; ARGUMENTS='--rounds 5'
	@cluster/lab/bench/masters/setup.sh
	@cluster/lab/bench/masters/metadata.py $(ARGUMENTS)

bench-model: build ## compare the hash network with PyTorch and ONNX; ARGUMENTS='--threads 2'
	@cluster/python-environment.sh cluster/lab/bench/model/.build-python cluster/lab/bench/model/requirements.txt
	@cluster/lab/bench/model/run.py $(ARGUMENTS)

bench-failover: build ## measure the failover of masters and of etcd; ARGUMENTS='--kills 50'
	@cluster/install-dependencies.sh etcd-server python3
	@cluster/lab/bench/masters/failover.py $(ARGUMENTS)

bench-restart: build ## measure a master's start with a million images; ARGUMENTS='--records 100000'
	@cluster/install-dependencies.sh python3
	@cluster/lab/bench/masters/restart.py $(ARGUMENTS)

eval: build ## evaluate the models; DATA=folder with tmri, amri and kct, OUT=folder
	@cluster/lab/eval/run.sh '$(DATA)' $(OUT)

PEERS = cluster/lab/eval/peers
PAPER_OPTIONS = --data '$(DATA)' --out '$(OUT)' --only '$(ONLY)' --train '$(TRAIN)'
paper paper-data check-paper: export PYTHONPATH = $(CURDIR)/cluster/lab/eval:$(CURDIR)/cluster/lab

paper: ## write the paper's tables beside ours; installs PyTorch (6 GB); DATA=folder with tmri
	@cluster/install-dependencies.sh gcc python3-dev
	@python3 -m paper --check $(PAPER_OPTIONS)
	@$(MAKE) --no-print-directory check-paper
	@cluster/python-environment.sh $(PEERS)/.build-tahoe $(PEERS)/requirements-tahoe.txt
	@$(CHAOS_PROGRAMS)
	@exec $(PEERS)/.build-python/bin/python -m paper $(PAPER_OPTIONS)

paper-data: ## make DATA/tmri for 'make paper'; FROM=the downloaded tumour pictures
	@cluster/python-environment.sh $(PEERS)/.build-python $(PEERS)/requirements.txt
	@$(PEERS)/.build-python/bin/python -m paper.prepare '$(FROM)' '$(DATA)'

check-paper: ## test the programs of 'make paper'; installs PyTorch (6 GB)
	@cluster/python-environment.sh $(PEERS)/.build-python $(PEERS)/requirements.txt
	@$(PEERS)/.build-python/bin/python -m unittest discover --buffer -s cluster/lab/eval/tests

SIMULATE = $(or $(SFMEDIR_BIN),.build/release)/sfmedir-lab simulate
sim: ## simulate faults of consensus and federation; SEEDS=2000 ARGUMENTS='--from 4711'
	@cluster/install-dependencies.sh
	@$(CHAOS_PROGRAMS)
	@$(SIMULATE) --seeds $(or $(SEEDS),2000) $(ARGUMENTS)
	@$(SIMULATE) --mutants --seeds $(shell echo $$(( $(or $(SEEDS),2000) / 10 > 100 ? $(or $(SEEDS),2000) / 10 : 100 ))) $(ARGUMENTS)
	@$(SIMULATE) sum --seeds $(or $(SEEDS),10000)
	@$(SIMULATE) sum --mutants
	@$(SIMULATE) sum-cost

chaos: ## break network, processes and disks of a cluster; SCENARIO=name ARGUMENTS=--random
	@cluster/install-dependencies.sh iproute2 nftables
	@$(CHAOS_PROGRAMS)
	@cluster/chaos/run.py $(SCENARIO) $(ARGUMENTS)

chaos-ci: ## run a few chaos scenarios in two minutes; skip them without network namespaces
	@cluster/install-dependencies.sh iproute2 nftables || echo 'chaos-ci: packages are missing; trying without them'
	@$(CHAOS_PROGRAMS)
	@cluster/chaos/run.py --ci $(ARGUMENTS)

check-pacs: ## test the gateway with real DICOM peers; DATA=folder with dicom, STEPS='store tls'
	@cluster/install-dependencies.sh
	@$(CHAOS_PROGRAMS)
	@cluster/lab/pacs/check.py '$(DATA)' $(STEPS)

check-reader: ## measure uploads while bombs and crashing files arrive; FILES=more such files
	@cluster/install-dependencies.sh dcmtk
	@$(CHAOS_PROGRAMS)
	@cluster/lab/pacs/bombs.py $(FILES)

check-federation: ## train with five real owners, and attack them; DATA=folder with tmri, STEPS=faults
	@cluster/lab/train/federation.sh '$(DATA)' '$(or $(OUT),.build-federation)' $(STEPS)

check-versions: ## upgrade and downgrade a cluster, with a build that has one more log command
	@cluster/install-dependencies.sh
	@$(CHAOS_PROGRAMS)
	@cluster/lab/versions/check.py

check-trust: ## attack real daemons, rewrap 1,000 images, and print the figures
	@cluster/install-dependencies.sh
	@$(CHAOS_PROGRAMS)
	swift build --build-tests $(BUILD_OPTIONS)
	SFMEDIR_BIN=$${SFMEDIR_BIN:-$(CURDIR)/.build/release} SFMEDIR_REWRAPPED_IMAGES=1000 \
	  swift test --skip-build --no-parallel --filter 'ClusterTests.(Attack|Officer)|twentyFiveYears'

soak: ## run random calls, cancellations and disconnects; ARGUMENTS='--seconds 60 --seed 7'
	@cluster/install-dependencies.sh
	swift build -c release --product sfmedir-rpc-bench
	@cluster/lab/bench/rpc/soak.sh $(ARGUMENTS)

fuzz: ## fuzz frames, headers, messages and connections; SECONDS=60
	@cluster/install-dependencies.sh
	FUZZ=1 SFMEDIR_PART=rpc swift build --sanitize=fuzzer --sanitize=address --product RPCFuzz --scratch-path .build-fuzz
	@mkdir -p .build-fuzz/corpus .build-fuzz/found
	LSAN_OPTIONS=suppressions=$(CURDIR)/Tests/leaks.supp .build-fuzz/debug/RPCFuzz -max_total_time=$(or $(SECONDS),60) -max_len=8192 -timeout=20 -rss_limit_mb=2048 -print_final_stats=1 -artifact_prefix=.build-fuzz/found/ .build-fuzz/corpus Tests/Fuzz/Seeds

# These builds have no programs, so generatedCodeIsFresh, which needs the generator, is skipped.
sanitize: ## run the RPC's tests with the address and thread sanitizers
	@cluster/install-dependencies.sh
	SFMEDIR_PART=rpc swift build --build-tests --sanitize=address --scratch-path .build-asan
	LSAN_OPTIONS=suppressions=$(CURDIR)/Tests/leaks.supp SFMEDIR_PART=rpc swift test --no-parallel --skip-build --sanitize=address --scratch-path .build-asan --skip generatedCodeIsFresh
	SFMEDIR_PART=rpc swift build --build-tests --sanitize=thread --scratch-path .build-tsan
	TSAN_OPTIONS=suppressions=$(CURDIR)/Tests/races.supp SFMEDIR_PART=rpc swift test --no-parallel --skip-build --sanitize=thread --scratch-path .build-tsan --skip generatedCodeIsFresh

check-monitoring: ## test the alerts, and compare them with the runbooks and the metrics
	@cluster/install-dependencies.sh prometheus python3-yaml
	cluster/monitoring/check.py

check-alerts: ## fire each alert by a real fault; needs root; SCENARIO=name
	@cluster/install-dependencies.sh prometheus python3-yaml iproute2 nftables
	@$(CHAOS_PROGRAMS)
	@cluster/monitoring/alerts.py $(SCENARIO)

check-ec2: ## check the templates for EC2 in a simulated account
	@cluster/install-dependencies.sh python3-venv shellcheck
	@cluster/ec2/check.sh

check-containers: deb ## build the container image, and store a picture in a cluster of containers; needs root
	@cluster/install-dependencies.sh podman crun netavark aardvark-dns iptables iproute2 \
	  catatonit mmdebstrap python3-venv
	@cluster/containers/check.sh

machines: deb ## install, restart and break a cluster on booted machines, as the guide says; needs root
	@cluster/install-dependencies.sh systemd-container mmdebstrap iproute2 procps
	@cluster/machines/run.py $(ARGUMENTS)

machines-ci: ## do the same on six machines with the build of 'make test'; BUILD=its folder
	@cluster/install-dependencies.sh debhelper
	@cluster/install-dependencies.sh systemd-container mmdebstrap iproute2 procps \
	  || echo 'machines-ci: packages are missing; trying without them'
	@cluster/packaging/build.sh --debug $(or $(BUILD),.build)
	@cluster/machines/run.py --ci --packages .build-deb-debug $(ARGUMENTS)

machines-ec2: deb ## run the user data for EC2 with cloud-init on booted machines; needs root
	@cluster/install-dependencies.sh python3-venv shellcheck systemd-container mmdebstrap \
	  iproute2 procps
	@cluster/ec2/check.sh $(CURDIR)/.build-deb

clean: ## delete all builds
	rm -rf .build .build-asan .build-containers .build-coverage .build-deb .build-deb-debug \
	  .build-fuzz .build-machines .build-tsan .build-versions .build-docs \
	  .build-federation cluster/lab/bench/masters/.build-etcd-load $(PEERS)/.build-* \
	  cluster/lab/bench/rpc/.build-grpc-cpp cluster/lab/bench/rpc/grpc-swift/.build cluster/ec2/.build-tools
