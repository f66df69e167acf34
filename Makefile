# Everything a contributor runs. CI runs the same targets.

GO     ?= go
BIN    := bin
ASHLAR := $(BIN)/ashlar
RUN    ?= run
NODES  ?= 3
FUZZ   ?= 10s
SEED   ?= 1
RUNS   ?= 0
FOR    ?= 5m
DURATION ?= 20m
SOAK ?= 30m
ENTRIES ?= 1000000
MOVES ?= 200
SCHEDULES ?=
PROGRAMS ?= .*
CASES ?=

VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo development)
LDFLAGS := -s -w -X main.version=$(VERSION)

# Without cgo and with -trimpath, every target shares one build cache.
BUILD       := CGO_ENABLED=0 GOFLAGS="-trimpath $$($(GO) env GOFLAGS)" $(GO)
INTEGRATION := $(BUILD) test -tags integration

.PHONY: help build run test test-full stages applications guests-long nfstest smb-long bench-smb damage-all sim chaos chaos-disks chaos-iscsi chaos-nfs race lint bench bench-iscsi bench-nfs bench-nfs-guest scale stall stall-nfs soak entries fuzz deps check vulnerabilities man dist packages clean crash

help: ## list the targets
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 12

build: ## build bin/ashlar
	$(BUILD) build -ldflags '$(LDFLAGS)' -o $(ASHLAR) ./cmd/ashlar

run: build ## start a three-node cluster under ./run, mounted at ./run/mnt, with an iSCSI target
	@echo "starting $(NODES) nodes under ./$(RUN); Ctrl-C stops them, data stays; try: make run, then ls $(RUN)/mnt, or iscsi-inq with what follows target="
	exec $(ASHLAR) dev up --dir $(RUN) --nodes $(NODES) --mount $(RUN)/mnt --mount-optional --target --console 127.0.0.1:9425

test: ## unit tests, command scripts, simulation and a mounted cluster; STAGE=unit for one stage
	$(BUILD) run ./test/runner $(STAGE)

test-full: ## all other tests of CI, as root; installs system packages; AREA=nfs for one area or stage
	$(BUILD) run ./test/runner -full $(AREA)

stages: ## list the stages and areas of test and test-full
	@$(BUILD) run ./test/runner -list

damage-all: ## damage each structure of each kind of file, every case alone and in every scenario; CASES=groups/last-frame for some
	$(INTEGRATION) -count 1 -timeout 1h -run 'TestDamage/$(CASES)' ./test/damage -all

guests-long: deps ## the longer tests with real kernels: multipath under every fault, SCSI through two gateways, OCFS2, LVM, systemd, NFS under every fault and over TLS
	scripts/deps.sh guests
	ASHLAR_GUESTS_LONG=1 $(INTEGRATION) -count 1 -timeout 30m -v -run 'Two|FloatingPortal|Systemd|ProgramsOverNFS|Newer' ./test/integration/guests
	ASHLAR_GUESTS_LONG=1 $(INTEGRATION) -count 1 -timeout 30m -v -run OverNFS ./test/integration/guests -vers 3

nfstest: deps ## NetApp's suite against a gateway, from a virtual machine; ONLY=lock chooses runs
	scripts/deps.sh guests
	ASHLAR_GUESTS_LONG=1 $(INTEGRATION) -count 1 -timeout 1h -v -run 'TestNFStest/($(ONLY))' ./test/integration/guests

crash: ## cut the power before every step of disks, logs and stores: ASHLAR_CRASH_SEEDS=how many workloads
	ASHLAR_CRASH_SEEDS=$${ASHLAR_CRASH_SEEDS:-50} $(GO) test -timeout 30m -count 1 -run 'PowerMay|PowerLoss|NeverBegunTwice|OldOrNew|Power|Torn' \
		./internal/chunkserver/chunkstore ./internal/master/kv ./internal/master/consensus/... ./internal/master ./internal/chunkserver

sim: ## simulate clusters under faults: SEED=first RUNS=how many, or FOR=5m
	scripts/sim.sh -from $(SEED) -runs $(RUNS) -for $(FOR)

chaos: deps build ## real processes under faults of every sort for DURATION=20m, or SCHEDULES=100 short ones, then 12 each of chaos-disks and chaos-nfs; CHAOS="-seed 7 -rounds 1" for one round
	$(BUILD) run ./test/chaos -bin $(ASHLAR) $(if $(SCHEDULES),-short -rounds $(SCHEDULES),-for $(DURATION)) $(CHAOS)
	$(if $(CHAOS),,$(DISKS) -rounds 12)
	$(if $(CHAOS),,$(BUILD) run ./test/chaos -nfs -bin $(ASHLAR) -short -rounds 12)

DISKS = $(BUILD) run ./test/chaos -disks -short -clusters 4 -bin $(ASHLAR)
chaos-disks: deps build ## the same with every node on ext4, XFS and btrfs of disks that fail, hang and lose power: SCHEDULES=200, and a table at the end
	$(DISKS) $(if $(SCHEDULES),-rounds $(SCHEDULES),-for $(DURATION)) $(CHAOS)

chaos-iscsi: deps build ## the same with initiators at three gateways that share an image
	$(BUILD) run ./test/chaos -iscsi -bin $(ASHLAR) $(if $(SCHEDULES),-short -rounds $(SCHEDULES),-for $(DURATION)) $(CHAOS)

chaos-nfs: deps build ## the same with clients of NFS whose addresses move between three gateways
	$(BUILD) run ./test/chaos -nfs -bin $(ASHLAR) $(if $(SCHEDULES),-short -rounds $(SCHEDULES),-for $(DURATION)) $(CHAOS)

race: ## run unit tests and stories under the race detector
	$(GO) test -race -timeout 30m ./...

lint: ## run golangci-lint, installed into bin/ the first time
	scripts/lint.sh

bench: deps build ## measure mounted volumes against a local directory and peers: a table of ratios
	$(BUILD) run ./test/bench/files -bin $(ASHLAR) $(BENCH)

bench-iscsi: deps build ## measure LUNs against those of tgt: a table of ratios; BENCH=-bars fails on a missed target
	scripts/deps.sh peers
	$(BUILD) run ./test/bench/iscsi -bin $(ASHLAR) $(BENCH)

bench-nfs: deps build ## measure NFS against Ganesha and knfsd over a mount, and its memory; BENCH=-bars fails on a missed target
	scripts/deps.sh peers
	$(BUILD) run ./test/bench/nfs -bin $(ASHLAR) $(BENCH)

smb-long: deps ## SMB: smbtorture beside the local disk, every failure of a head, a domain
	scripts/deps.sh domain
	$(INTEGRATION) -count 1 -v -timeout 1h -parallel 6 -skip 'Speed|HundredThousand' ./test/integration/smb

bench-smb: deps ## measure SMB against Samba on the local disk, and its failover; fails when a bar is missed
	$(INTEGRATION) -count 1 -v -timeout 1h -run 'Speed|HundredThousand|ACopy/power|ACopy/moved|ACopy/drained' ./test/integration/smb -bars

bench-nfs-guest: deps ## the same against knfsd within an emulated machine, where this kernel has none
	scripts/deps.sh guests
	$(INTEGRATION) -run '^$$' -bench Knfsd -benchtime 1x ./test/integration/guests

scale: build ## measure what must hold at 10 million inodes and 64 clients at once; BENCH=-bars fails on a missed target
	$(BUILD) run ./test/bench/scale -bin $(ASHLAR) $(BENCH)

stall: deps build ## measure how long applications wait when a node is killed, paused or silent; BENCH=-bars fails on a missed target
	$(BUILD) run ./test/bench/stall -bin $(ASHLAR) $(BENCH)

stall-nfs: deps ## the same for a kernel's NFS client that holds a lock, over MOVES=200 of its address; STALL="-vers 3 -sorts kill"
	scripts/deps.sh guests
	$(INTEGRATION) -count 1 -timeout 0 -v -run StallsOfNFS ./test/integration/guests -moves $(MOVES) $(STALL)

soak: deps build ## everything a file system can do, on one tree through two mounts, for SOAK=30m; fails on an error, a difference or a leak
	$(BUILD) run ./test/soak -bin $(ASHLAR) -for $(SOAK)

entries: deps ## a directory of ENTRIES=1000000 names: made, listed, looked through, emptied, in bounded memory
	ASHLAR_POSIX_ENTRIES=$(ENTRIES) $(INTEGRATION) -count 1 -timeout 3h -v -run LargeDirectory ./test/integration/posix

applications: ## programs that people run, compared with the local disk while nodes are killed; PROGRAMS='git|nginx' for some
	scripts/deps.sh applications
	ASHLAR_APPLICATIONS=all $(INTEGRATION) -count 1 -timeout 1h -parallel 4 -v -run 'TestApplications/^($(PROGRAMS))$$' ./test/integration/applications

fuzz: ## run every fuzz target for FUZZ (default 10s) each
	scripts/fuzz.sh $(FUZZ)

deps: ## install the system packages that test-full needs
	scripts/deps.sh

check: ## check formatting, go.mod, vet, the builds for macOS and Windows, and the repository's rules
	@test -z "$$(gofmt -l $$(git ls-files '*.go'))" || { echo "not formatted:"; gofmt -l $$(git ls-files '*.go'); exit 1; }
	$(GO) mod tidy -diff
	$(BUILD) vet -tags integration ./...
	$(BUILD) vet -tags simruntime ./test/sim
	GOOS=darwin $(BUILD) build . ./client ./admin ./cmd/ashlar
	GOOS=windows $(BUILD) build . ./client ./admin ./cmd/ashlar
	$(BUILD) test ./test/tidy

vulnerabilities: ## look for known holes in dependencies
	scripts/vulnerabilities.sh

man: build ## write manual pages to docs/man
	$(ASHLAR) man docs/man

dist: build ## build packages and a container image in dist/; VERSION=1.2.3 is what they are called
	packaging/build.sh $(ASHLAR) dist

packages: dist ## try them: install, upgrade and purge on three machines, run the image, go install
	scripts/packages.sh

clean: ## remove what was built; ./run stays
	rm -rf $(BIN) dist docs/man
