# The recipes of 'make bench WHAT=NAME'.
include cluster/lab/common.mk
.PHONY: $(shell sed -n 's/^\([a-z0-9-]*\):.*/\1/p' cluster/lab/bench.mk)

list:
	@$(call list,cluster/lab/bench.mk,WHAT=,22)

release:
	@$(MAKE) build

build: ## time the compilation of each module, and each suite of tests; STEPS=modules ARGUMENTS=--help
	@cluster/install-dependencies.sh $(TEST_PACKAGES)
	@python3 -m cluster.lab.bench.build_times $(STEPS) --options='$(BUILD_OPTIONS)' $(ARGUMENTS)

e2e: release ## measure cipher and shadows on one core; IMAGES=DIR adds a whole cluster
	@bin=$$(swift build -c release --show-bin-path) && $$bin/sfmedir-lab bench cipher --json \
	  && $$bin/sfmedir-lab bench shadows --json \
	  && if [ -n "$(IMAGES)" ]; then $$bin/sfmedir-lab bench e2e --images "$(IMAGES)" --json; fi

rpc: ## compare the RPC with gRPC C++ and gRPC Swift 2; ARGUMENTS='--rounds 9'
	@cluster/install-dependencies.sh
	@cluster/lab/bench/rpc/setup.sh
	swift build -c release --product sfmedir-rpc-bench
	@python3 -m cluster.lab.bench.rpc.run $(ARGUMENTS)

shadows: release ## compare the shadows with zfec, ISA-L and numpy; ARGUMENTS='--rounds 5'
	@cluster/install-dependencies.sh python3-zfec python3-numpy
	@python3 -m cluster.lab.bench.shadows.run $(ARGUMENTS)

series: export PYTHONPATH = $(CURDIR)/Tests/Interop
series: ## compare series with MinIO, and queries with one server; needs root; SERIES=folder
	@cluster/install-dependencies.sh dcmtk iproute2
	@cluster/python-environment.sh $(PEERS)/.build-python $(PEERS)/requirements.txt
	@$(PROGRAMS)
	@$(PEERS)/.build-python/bin/python -m cluster.lab.bench.series $(STEPS) --series '$(SERIES)' \
	  $(if $(DATA),--data '$(DATA)') $(ARGUMENTS)

doors: export PYTHONPATH = $(CURDIR)/Clients/python:$(CURDIR)/Tests/Interop
doors: ## compare each door with Orthanc and restic, or with the programs of BEFORE; SERIES=a CT
	@cluster/install-dependencies.sh dcmtk orthanc orthanc-dicomweb restic
	@cluster/python-environment.sh .build-lab/python cluster/lab/requirements.txt
	@$(if $(filter buckets,$(STEPS)),cluster/lab/conda-environment.sh .build-servers/minio minio-server)
	@$(PROGRAMS)
	@PATH="$(CURDIR)/.build-servers/minio/bin:$$PATH" .build-lab/python/bin/python \
	  -m cluster.lab.bench.doors $(STEPS) --series '$(SERIES)' --mixed '$(DATA)' \
	  --pictures '$(IMAGES)' --before '$(BEFORE)' $(ARGUMENTS)

hl7: export PYTHONPATH = $(CURDIR)/Clients/python
hl7: ## measure the HL7 port, and the time until a report is found; ARGUMENTS=--help
	@cluster/install-dependencies.sh python3-hl7
	@cluster/python-environment.sh .build-lab/python cluster/lab/requirements.txt
	@$(PROGRAMS)
	@.build-lab/python/bin/python -m cluster.lab.bench.hl7 $(ARGUMENTS)

segments: release ## compare segment files with the raw disk; DIR=folder on that disk
	@bin=$$(swift build -c release --show-bin-path) && $$bin/sfmedir-lab bench segments --dir "$(or $(DIR),$(CURDIR))" --json

repair: release ## measure repair and queries while slaves fail; ARGUMENTS='--images 500'
	@bin=$$(swift build -c release --show-bin-path) && $$bin/sfmedir-lab bench repair --json $(ARGUMENTS)

metadata: release ## compare the masters' reads and writes with etcd; ARGUMENTS='--rounds 5'
	@cluster/lab/bench/masters/setup.sh
	@python3 -m cluster.lab.bench.masters.metadata $(ARGUMENTS)

model: release ## compare the hash network with PyTorch and ONNX; ARGUMENTS='--threads 2'
	@cluster/python-environment.sh cluster/lab/bench/model/.build-python cluster/lab/bench/model/requirements.txt
	@python3 -m cluster.lab.bench.model.run $(ARGUMENTS)

failover: release ## measure the failover of masters and of etcd; ARGUMENTS='--kills 50'
	@cluster/install-dependencies.sh etcd-server python3
	@python3 -m cluster.lab.bench.masters.failover $(ARGUMENTS)

restart: release ## measure a master's start with a million files; ARGUMENTS='--records 100000'
	@cluster/install-dependencies.sh python3
	@python3 -m cluster.lab.bench.masters.restart $(ARGUMENTS)

costs: ## measure erasure, history and check in a small and a large archive; ARGUMENTS='--series 300 3000'
	@cluster/install-dependencies.sh protobuf-compiler
	@cluster/python-environment.sh .build-lab/python cluster/lab/requirements.txt
	@$(PROGRAMS)
	@.build-lab/python/bin/python -m cluster.lab.bench.costs $(ARGUMENTS)

eval: release ## evaluate the models; DATA=folder with tmri, amri and kct, OUT=folder
	@cluster/lab/eval/run.sh '$(DATA)' $(OUT)
