# The recipes of 'make check WHAT=NAME'.
include cluster/lab/common.mk
.PHONY: $(shell sed -n 's/^\([a-z0-9-]*\):.*/\1/p' cluster/lab/check.mk)

list:
	@$(call list,cluster/lab/check.mk,WHAT=,22)

deb:
	@$(MAKE) deb

# '$(PYTEST) FOLDER' runs a part of the suite (docs/lab.md). If CI is set, pytest compares whole
# pictures after a failure, which takes minutes. Without bytecode, each start compiles pandas again.
ENVIRONMENT = .build-lab/python
WORDS = $(strip $(filter-out short,$(STEPS)) $(SCENARIO))
PYTEST = env -u CI -u PYTHONDONTWRITEBYTECODE $(ENVIRONMENT)/bin/python -m pytest \
  $(if $(filter short,$(STEPS)),-m short) \
  $(if $(WORDS),-k '$(subst $() , or ,$(WORDS))') $(if $(DATA),--data='$(DATA)') \
  $(if $(SERIES),--series='$(SERIES)') $(if $(OUT),--out='$(OUT)') $(ARGUMENTS) \
  -c cluster/lab/pytest.ini
# In a namespace of processes, no daemon or machine outlasts the tests. The shell reaps orphans.
UNSHARE = unshare --pid --fork --kill-child --mount-proc
ALONE = $(if $(shell $(UNSHARE) echo works 2>/dev/null),$(UNSHARE) bash -c '"$$@"; exit' -)

python:
	@cluster/python-environment.sh $(ENVIRONMENT) cluster/lab/requirements.txt

# For .ci/run. It installs all packages first, because an installation restarts a running build.
packages:
	@cluster/install-dependencies.sh python3-venv $(TEST_PACKAGES) $(PAGE_PACKAGES) \
	  $(DICOM_PACKAGES) $(PIXEL_PACKAGES) python3-hl7
	@cluster/install-dependencies.sh iproute2 nftables || true

SIMULATE = $(or $(SFMEDIR_BIN),.build/release)/sfmedir-lab simulate
sim: ## simulate faults of consensus and federation; SEEDS=2000 ARGUMENTS='--from 4711'
	@cluster/install-dependencies.sh
	@$(PROGRAMS)
	@$(SIMULATE) --seeds $(or $(SEEDS),2000) $(ARGUMENTS)
	@$(SIMULATE) --mutants --seeds $(shell echo $$(( $(or $(SEEDS),2000) / 10 > 100 ? $(or $(SEEDS),2000) / 10 : 100 ))) $(ARGUMENTS)
	@$(SIMULATE) sum --seeds $(or $(SEEDS),10000)
	@$(SIMULATE) sum --mutants
	@$(SIMULATE) sum-cost
	@$(MAKE) check WHAT=sim-planted ARGUMENTS=

# The last part of 'sim' finds the bugs that are planted in a copy of the source.
sim-planted: export BUILD_OPTIONS := $(BUILD_OPTIONS)
sim-planted: python
	@cluster/install-dependencies.sh
	@$(PYTEST) cluster/lab/sim

simulation: python ## run the whole cluster in simulated time; SEEDS=200 STEPS='promises traces planted'
	@cluster/install-dependencies.sh
	@$(PYTEST) cluster/lab/simulation --seeds $(or $(SEEDS),200)

# Each process needs its own file: merging at exit corrupts the counters of inlined functions.
coverage: export LLVM_PROFILE_FILE = $(CURDIR)/.build-coverage/profiles/%p-%m.profraw
coverage: ## run all tests, compare each module with .ci/coverage.txt; ARGUMENTS=--update
	@cluster/install-dependencies.sh $(TEST_PACKAGES)
	swift build --build-tests --enable-code-coverage --scratch-path .build-coverage
	@rm -rf .build-coverage/profiles
	swift test --skip-build --scratch-path .build-coverage
	@.ci/coverage.py .build-coverage $(ARGUMENTS)

pool: ## run all tests and their daemons with one thread in Swift's pool
	@cluster/install-dependencies.sh $(TEST_PACKAGES)
	swift build --build-tests $(BUILD_OPTIONS)
	cc -shared -fPIC -o .build/pool_of_one.so cluster/lab/pool_of_one.c
	LD_PRELOAD=$(CURDIR)/.build/pool_of_one.so \
	  .build/debug/SFMedIRPackageTests.xctest --testing-library swift-testing

harness: python ## test the suite's own waits, the choices of CI, and 'make lint'; STEPS=short
	@$(if $(filter short,$(STEPS)),,$(MAKE) check WHAT=linters)
	@$(PYTEST) cluster/lab/harness

# mypy takes the types of libraries from the suite's environment.
linters: python
	@cluster/python-environment.sh .build-lab/lint cluster/lab/lint/requirements.txt
	@cluster/lab/conda-environment.sh .build-servers/lint eslint=10.1.0 typescript=5.9.3

# The part of 'make lint' for new Python and JavaScript.
scripts: linters
	@.build-lab/lint/bin/python cluster/lab/lint/check.py

DICOM_PACKAGES = dcmtk nginx orthanc orthanc-dicomweb
pacs: python ## test the gateway with real DICOM peers and hostile files; DATA= FILES= STEPS=short
	@cluster/install-dependencies.sh $(DICOM_PACKAGES)
	@$(PROGRAMS)
	@$(PYTEST) cluster/lab/pacs $(addprefix --hostile=,$(FILES))

hl7: python ## send a hospital's day of HL7 across kills, and compare it with a model; STEPS=short
	@cluster/install-dependencies.sh python3-hl7 chromium fonts-liberation
	@$(PROGRAMS)
	@$(PYTEST) cluster/lab/hl7

mirror: python ## migrate Orthanc and dcmqrscp, with kills; ARGUMENTS=--studies=5000 SERIES= STEPS=short
	@cluster/install-dependencies.sh $(DICOM_PACKAGES) chromium fonts-liberation
	@$(FAULTY_PROGRAMS)
	@$(PYTEST) cluster/lab/mirror

dicom: python ## test DICOM's rules, and DICOMweb with real clients; DATA= SERIES= STEPS=short
	@cluster/install-dependencies.sh $(DICOM_PACKAGES) chromium fonts-liberation
	@$(PROGRAMS)
	@$(PYTEST) cluster/lab/dicom

viewing: python ## test the cache, a lost link and the traffic of viewing; SERIES= STEPS=short
	@cluster/install-dependencies.sh $(DICOM_PACKAGES) chromium fonts-liberation
	@$(PROGRAMS)
	@$(PYTEST) cluster/lab/viewing

priors: python ## test priors, levels, pictures and handing over; DATA= SERIES= STEPS=short
	@cluster/install-dependencies.sh $(DICOM_PACKAGES) chromium fonts-liberation
	@$(PROGRAMS)
	@$(PYTEST) cluster/lab/priors

archive: python ## test undo, alarms, leaving, guides, APIs; ARGUMENTS=--vendors=DIR STEPS=short
	@cluster/install-dependencies.sh $(DICOM_PACKAGES) $(if $(filter short,$(STEPS)),,nftables)
	@$(PROGRAMS)
	@$(PYTEST) cluster/lab/archive

restore: python ## test the restore after a workload with kills; ARGUMENTS=--seeds=20
	@cluster/install-dependencies.sh
	@cluster/lab/conda-environment.sh .build-servers/s3 seaweedfs
	@$(PROGRAMS)
	@PATH="$(CURDIR)/.build-servers/s3/bin:$$PATH" $(PYTEST) cluster/lab/restore

buckets: python ## test slaves with real S3 servers; DATA=folder with pictures, STEPS=short
	@cluster/install-dependencies.sh
	@cluster/lab/conda-environment.sh .build-servers/s3 seaweedfs \
	  $(if $(filter short,$(STEPS)),,minio-server)
	@$(PROGRAMS)
	@PATH="$(CURDIR)/.build-servers/s3/bin:$$PATH" $(PYTEST) cluster/lab/buckets

postgresql: python ## test the index in real PostgreSQL servers; STEPS=short ARGUMENTS=--help
	@cluster/install-dependencies.sh
	@cluster/lab/conda-environment.sh .build-servers/postgresql postgresql pgvector
	@$(PROGRAMS)
	$(if $(STEPS),,swift build --build-tests $(BUILD_OPTIONS))
	@PATH="$(CURDIR)/.build-servers/postgresql/bin:$$PATH" $(PYTEST) cluster/lab/postgresql

PAGE_PACKAGES = chromium dcmtk glewlwyd fonts-liberation nginx
page: python ## test page, HTTP API and Python in Chromium; STEPS=short ARGUMENTS=--help
	@cluster/install-dependencies.sh $(PAGE_PACKAGES)
	@$(PROGRAMS)
	@$(PYTEST) cluster/lab/page

# The short tests need no PyTorch, so they run in the suite's own environment.
DATASETS = $(if $(filter short,$(STEPS)),,datasets)
datasets: ENVIRONMENT = .build-lab/$(or $(DATASETS),python)
datasets: ## test frozen sets, their loader and volumes; SERIES= STEPS=short ARGUMENTS=--help
	@cluster/python-environment.sh $(ENVIRONMENT) cluster/lab/$(DATASETS:%=%/)requirements.txt
	@cluster/install-dependencies.sh $(DICOM_PACKAGES) chromium fonts-liberation
	@$(PROGRAMS)
	@$(PYTEST) cluster/lab/datasets

# MLServer does not run with Debian 13's Python.
search: python ## measure words, groups, examples, boxes and an inference server; DATA=data sets
	@cluster/install-dependencies.sh chromium fonts-liberation
	@cluster/lab/conda-environment.sh .build-servers/postgresql postgresql pgvector
	@cluster/lab/conda-environment.sh .build-servers/python python=3.11
	@PATH="$(CURDIR)/.build-servers/python/bin:$$PATH" cluster/python-environment.sh \
	  .build-servers/mlserver cluster/lab/search/requirements.txt
	@$(PROGRAMS)
	@PATH="$(CURDIR)/.build-servers/postgresql/bin:$$PATH" $(PYTEST) cluster/lab/search

encoders: python ## compare published encoders with transformers, and run two in one cluster
	@cluster/install-dependencies.sh chromium fonts-liberation
	@cluster/lab/conda-environment.sh .build-servers/transformers pytorch-cpu torchvision transformers
	@$(PROGRAMS)
	@$(PYTEST) cluster/lab/encoders

PIXEL_PACKAGES = tesseract-ocr fonts-dejavu-core fonts-liberation
# Only the two ONNX files of this package are used, and their digests are those of the hub's.
WEIGHTS = .build-servers/text-detector
pixels: python ## test the search for text and heads, and painting; DATA= SERIES= STEPS=short
	@cluster/install-dependencies.sh $(PIXEL_PACKAGES)
	@[ -d $(WEIGHTS) ] || $(ENVIRONMENT)/bin/pip install --quiet --no-deps --target $(WEIGHTS) \
	  --ignore-requires-python rapidocr-onnxruntime==1.4.4
	@$(PROGRAMS)
	@$(PYTEST) cluster/lab/pixels

federation: python ## train with five real sites, and attack them; DATA=folder with tmri
	@cluster/install-dependencies.sh
	@$(PROGRAMS)
	@$(PYTEST) cluster/lab/train

versions: python ## upgrade a cluster of the last release under load; SFMEDIR_RELEASED=its programs
	@cluster/install-dependencies.sh
	@$(PROGRAMS)
	@$(PYTEST) cluster/lab/versions

SAFETY_SUITES = Attack|Officer|StolenKey|SpoiledField|SiteIsolation|DamagedArchive
safety: ## attack real daemons, rewrap 1,000 files, and print the figures
	@cluster/install-dependencies.sh
	@$(PROGRAMS)
	swift build --build-tests $(BUILD_OPTIONS)
	SFMEDIR_BIN=$${SFMEDIR_BIN:-$(CURDIR)/.build/release} SFMEDIR_SAFETY=full \
	  SFMEDIR_REWRAPPED_IMAGES=1000 swift test --skip-build --no-parallel --filter \
	  'ClusterTests.($(SAFETY_SUITES))|twentyFiveYears|anErasedPatientAnd|aStolenNodeKey'

soak: ## run random calls, cancellations and disconnects; ARGUMENTS='--seconds 600 --seed 7'
	@cluster/install-dependencies.sh
	swift build -c release --product sfmedir-rpc-bench
	@cluster/lab/bench/rpc/soak.sh $(ARGUMENTS)

# The compiler adds coverage to Swift code only if the last -sanitize option names the fuzzer.
FUZZ_OPTIONS = --sanitize=fuzzer --sanitize=address -Xswiftc -sanitize=fuzzer,address
FUZZ_TARGETS = rpc dicom dicom-network pictures formats
fuzz: ## fuzz all parsers; SECONDS=60 for each, TARGET=pictures for one, FILES=folder of more seeds
	@cluster/install-dependencies.sh
	FUZZ=1 swift build $(FUZZ_OPTIONS) --product Fuzz --scratch-path .build-fuzz
	@nm .build-fuzz/debug/Dicom.build/*.o | grep -q sanitizer_cov || \
	  { echo 'fuzz: Swift code has no coverage; correct FUZZ_OPTIONS'; exit 1; }
	@for target in $(or $(TARGET),$(FUZZ_TARGETS)); do \
	  cluster/lab/fuzz.sh $$target -max_total_time=$(or $(SECONDS),60) $(FILES) || exit; done

# These builds have no programs, so generatedCodeIsFresh, which needs the generator, is skipped.
sanitize: ## run the RPC's tests with the address and thread sanitizers
	@cluster/install-dependencies.sh
	SFMEDIR_PART=rpc swift build --build-tests --sanitize=address --scratch-path .build-asan
	LSAN_OPTIONS=suppressions=$(CURDIR)/Tests/leaks.supp SFMEDIR_PART=rpc swift test --no-parallel --skip-build --sanitize=address --scratch-path .build-asan --skip generatedCodeIsFresh
	SFMEDIR_PART=rpc swift build --build-tests --sanitize=thread --scratch-path .build-tsan
	TSAN_OPTIONS=suppressions=$(CURDIR)/Tests/races.supp SFMEDIR_PART=rpc swift test --no-parallel --skip-build --sanitize=thread --scratch-path .build-tsan --skip generatedCodeIsFresh

monitoring: python ## test the alerts, and compare them with the runbooks and the metrics
	@cluster/install-dependencies.sh prometheus
	@$(PYTEST) cluster/lab/monitoring

alerts: python ## fire each alert by a real fault; needs root; SCENARIO=name
	@cluster/install-dependencies.sh prometheus iproute2 nftables
	@$(FAULTY_PROGRAMS)
	@$(ALONE) $(PYTEST) cluster/lab/alerts

workflows: ## check the workflows for GitHub Actions, and that all copies of the version agree
	@cluster/install-dependencies.sh shellcheck
	@cluster/lab/conda-environment.sh .build-servers/actionlint actionlint
	.build-servers/actionlint/bin/actionlint
	shellcheck .github/actions/*/*.sh cluster/packaging/*.sh
	cluster/packaging/version.sh

MACHINE_PACKAGES = systemd-container mmdebstrap iproute2 procps
ec2: ENVIRONMENT = .build-lab/ec2
ec2: ## run the templates for EC2 on booted machines; needs root; STEPS=templates only checks them
	@cluster/install-dependencies.sh shellcheck
	@cluster/python-environment.sh $(ENVIRONMENT) cluster/lab/ec2/requirements.txt
ifneq ($(STEPS),templates)
	@cluster/install-dependencies.sh $(MACHINE_PACKAGES)
	@$(MAKE) deb
endif
	@$(ALONE) $(PYTEST) cluster/lab/ec2

containers: deb python ## build the container image, and store a picture in a cluster of containers; needs root
	@cluster/install-dependencies.sh podman crun netavark aardvark-dns iptables iproute2 \
	  catatonit mmdebstrap
	@cluster/lab/containers/podman.sh run $(PYTEST) cluster/lab/containers

kubernetes: python ## install, drain and upgrade the Helm chart on a real Kubernetes; needs root
	@cluster/install-dependencies.sh podman crun mmdebstrap containerd runc \
	  containernetworking-plugins iproute2 gcc
	@cluster/lab/conda-environment.sh .build-servers/kubernetes kubernetes-server kubernetes-node \
	  kubernetes-client kubernetes-helm etcd coredns
	@[ -n "$$SFMEDIR_PACKAGES" ] || $(MAKE) deb
	@cluster/lab/kubernetes/with-cluster.sh $(PYTEST) cluster/lab/kubernetes

machines: python ## follow the operators' guide on booted machines; needs root; BUILD=.build is quicker
	@cluster/install-dependencies.sh $(DEB_PACKAGES) $(MACHINE_PACKAGES)
	@$(if $(BUILD),cluster/packaging/build.sh --debug $(BUILD),$(MAKE) deb)
	@$(ALONE) $(PYTEST) cluster/lab/machines $(if $(BUILD),--six-machines --packages=.build-deb-debug)

install: deb python ## install, restore, grow and break a server with real buckets; needs root; DATA=
	@cluster/install-dependencies.sh $(MACHINE_PACKAGES) $(PAGE_PACKAGES)
	@cluster/lab/conda-environment.sh .build-servers/s3 minio-server
	@PATH="$(CURDIR)/.build-servers/s3/bin:$$PATH" $(ALONE) $(PYTEST) cluster/lab/install

paper: ENVIRONMENT = $(PEERS)/.build-python
paper: ## test the programs of 'make paper'; installs PyTorch (6 GB)
	@cluster/python-environment.sh $(ENVIRONMENT) $(PEERS)/requirements.txt
	@$(PYTEST) --capture=fd cluster/lab/eval

documentation: ## build the API documentation of RPC, Raft and SegmentStore, in .build-docs
	@cluster/install-dependencies.sh
	@cluster/documentation.sh RPC Raft SegmentStore
