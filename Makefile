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
SAMBA ?=
SCENARIOS ?= large

VERSION ?= $(shell scripts/version.sh)
LDFLAGS := -s -w -X main.version=$(VERSION)

# Without cgo and with -trimpath, every target shares one build cache.
BUILD       := CGO_ENABLED=0 GOFLAGS="-trimpath $$($(GO) env GOFLAGS)" $(GO)
INTEGRATION := $(BUILD) test -tags integration

.PHONY: help build run test test-full stages applications database-snapshots guests-long nfstest backup-peers trash-fill smb-long bench-smb damage-all sim sim-scale chaos chaos-disks chaos-iscsi chaos-nfs race lint bench bench-iscsi bench-nfs bench-nfs-guest bench-s3 scale catalog-scale scale-metadata stall stall-nfs soak backup-scale entries fuzz deps check vulnerabilities man dist packages clean crash placement-sites

help: ## list the targets
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 18

build: ## build bin/ashlar
	$(BUILD) build -ldflags '$(LDFLAGS)' -o $(ASHLAR) ./cmd/ashlar

run: build ## start a three-node cluster in ./run, mounted at ./run/mnt, with an iSCSI target and S3
	@echo "Starting $(NODES) nodes in ./$(RUN). Ctrl-C stops them and keeps the data. For things to try, see docs/start/quick-start.md."
	exec $(ASHLAR) dev up --dir $(RUN) --nodes $(NODES) --mount $(RUN)/mnt --mount-optional --target --s3 --console 127.0.0.1:9425

test: ## run the unit tests, command scripts, simulation and a mounted cluster (one stage: STAGE=unit)
	$(BUILD) run ./test/runner $(STAGE)

test-full: ## run all other tests of CI. Needs root and installs system packages (one area or stage: AREA=nfs)
	$(BUILD) run ./test/runner -full $(AREA)

stages: ## list the stages and areas of test and test-full
	@$(BUILD) run ./test/runner -list

damage-all: ## damage every on-disk structure, one case at a time, in every scenario (some cases: CASES=groups/last-frame)
	$(INTEGRATION) -count 1 -timeout 1h -run 'TestDamage/$(CASES)' ./test/damage -all

guests-long: deps ## run the long virtual machine tests: multipath and NFS under every fault, SCSI through two gateways, OCFS2, LVM, systemd, NFS over TLS
	scripts/deps.sh guests
	ASHLAR_GUESTS_LONG=1 $(INTEGRATION) -count 1 -timeout 30m -v -run 'Two|FloatingPortal|Systemd|ProgramsOverNFS|Newer' ./test/integration/guests
	ASHLAR_GUESTS_LONG=1 $(INTEGRATION) -count 1 -timeout 30m -v -run OverNFS ./test/integration/guests -vers 3

nfstest: deps ## run NetApp's nfstest suite against a gateway, from a virtual machine (some tests: ONLY=lock)
	scripts/deps.sh guests
	ASHLAR_GUESTS_LONG=1 $(INTEGRATION) -count 1 -timeout 1h -v -run 'TestNFStest/($(ONLY))' ./test/integration/guests

crash: ## simulate a power loss before every step of the chunk store, log and metadata store (number of workloads: ASHLAR_CRASH_SEEDS=50)
	ASHLAR_CRASH_SEEDS=$${ASHLAR_CRASH_SEEDS:-50} $(GO) test -timeout 30m -count 1 -run 'PowerMay|PowerLoss|NeverBegunTwice|OldOrNew|Power|Torn' \
		./internal/chunkserver/chunkstore ./internal/master/kv ./internal/master/consensus/... ./internal/master ./internal/chunkserver

sim: ## simulate clusters under faults (first seed: SEED=1, then RUNS=100 or FOR=5m)
	scripts/sim.sh -from $(SEED) -runs $(RUNS) -for $(FOR)

sim-scale: ## simulate long jobs and a site of 144 modelled hard disks (other scenarios: SCENARIOS=small or SCENARIOS=doubling)
	scripts/sim.sh -scale $(SCENARIOS) -jobs 1

chaos: deps build ## inject faults into real processes for DURATION=20m or SCHEDULES=100, then run 12 rounds each of chaos-disks and chaos-nfs (one round: CHAOS="-seed 7 -rounds 1")
	$(BUILD) run ./test/chaos -bin $(ASHLAR) $(if $(SCHEDULES),-short -rounds $(SCHEDULES),-for $(DURATION)) $(CHAOS)
	$(if $(CHAOS),,$(DISKS) -rounds 12)
	$(if $(CHAOS),,$(BUILD) run ./test/chaos -nfs -bin $(ASHLAR) -short -rounds 12)

DISKS = $(BUILD) run ./test/chaos -disks -short -clusters 4 -bin $(ASHLAR)
chaos-disks: deps build ## inject faults with nodes on ext4, XFS and btrfs disks that fail, hang and lose power (rounds: SCHEDULES=200)
	$(DISKS) $(if $(SCHEDULES),-rounds $(SCHEDULES),-for $(DURATION)) $(CHAOS)

chaos-iscsi: deps build ## inject faults while iSCSI initiators use one image through three gateways
	$(BUILD) run ./test/chaos -iscsi -bin $(ASHLAR) $(if $(SCHEDULES),-short -rounds $(SCHEDULES),-for $(DURATION)) $(CHAOS)

chaos-nfs: deps build ## inject faults while NFS clients use floating addresses on three gateways
	$(BUILD) run ./test/chaos -nfs -silent -bin $(ASHLAR) $(if $(SCHEDULES),-short -rounds $(SCHEDULES),-for $(DURATION)) $(CHAOS)

race: ## run the unit tests and command scripts under the race detector
	$(GO) test -race -timeout 30m ./...

lint: ## run golangci-lint, which is built into bin/ on first use
	scripts/lint.sh

bench: deps build ## benchmark a mount over a network against MooseFS, GlusterFS and the previous commit (without the network: BENCH=-one-machine)
	scripts/deps.sh peers
	$(BUILD) run ./test/bench/files -bin $(ASHLAR) $(BENCH)

bench-iscsi: deps build ## benchmark iSCSI against tgt (fail on a missed target: BENCH=-bars)
	scripts/deps.sh peers
	$(BUILD) run ./test/bench/iscsi -bin $(ASHLAR) $(BENCH)

bench-nfs: deps build ## benchmark NFS against Ganesha and knfsd, and measure the gateway's memory (fail on a missed target: BENCH=-bars)
	scripts/deps.sh peers
	$(BUILD) run ./test/bench/nfs -bin $(ASHLAR) $(BENCH)

bench-s3: deps build ## benchmark S3 against MinIO, SeaweedFS and a mount (fail on a missed target: BENCH=-bars)
	scripts/deps.sh s3-peers
	$(BUILD) run ./test/bench/s3 -bin $(ASHLAR) $(BENCH)

backup-peers: deps ## back up to Ashlar's S3 and to SeaweedFS, kill a node, destroy the cluster, and restore
	scripts/deps.sh s3-peers
	$(INTEGRATION) -count 1 -v -run TestBackupsIn ./test/integration/s3 -peers

trash-fill: deps ## write and delete five times the capacity of a 3 GiB pool with the trash on
	ASHLAR_TRASH_LONG=1 $(INTEGRATION) -count 1 -v -run FiveTimesAPool ./test/integration/operations

smb-long: deps ## run the long SMB tests: smbtorture, every gateway failure, and Active Directory (a newer Samba, without smbtorture: SAMBA=debian13 or SAMBA=backports)
	scripts/deps.sh domain
	$(INTEGRATION) -count 1 -v -timeout 1h -parallel 6 -skip 'Speed|HundredThousand$(if $(SAMBA),|Smbtorture)' ./test/integration/smb -samba '$(SAMBA)'

bench-smb: deps ## benchmark SMB against Samba on a local disk, and measure failover (fail on a missed target: BENCH=-bars)
	$(INTEGRATION) -count 1 -v -timeout 1h -run 'Speed|HundredThousand|ACopy/power|ACopy/moved|ACopy/drained' ./test/integration/smb $(BENCH)

bench-nfs-guest: deps ## benchmark NFS against knfsd in a virtual machine, for hosts whose kernel has no knfsd
	scripts/deps.sh guests
	$(INTEGRATION) -run '^$$' -bench Knfsd -benchtime 1x ./test/integration/guests

scale: build ## benchmark 10 million inodes and 64 concurrent clients (fail on a missed target: BENCH=-bars)
	$(BUILD) run ./test/bench/scale -bin $(ASHLAR) $(BENCH)

scale-metadata: ## start a master on a generated store of INODES=100000000 inodes, and join a master under 5,000 changes a second
	$(BUILD) test -count=1 -v -timeout 30m -run TestAMemberJoinsUnderLoad ./internal/master/consensus -full-join
	$(BUILD) run ./test/bench/scale -run inodes -inodes $(or $(INODES),100000000) $(BENCH)

catalog-scale: ## generate the catalog of a disk with ROWS=50000000 chunks, and check that it opens in 10 s and 256 MiB
	$(BUILD) test -count 1 -timeout 1h -v -run LargeDiskOpens ./internal/chunkserver/chunkstore -rows $(or $(ROWS),50000000)

stall: deps build ## measure failover times on a mount when a node is killed, paused or unreachable (fail on a missed target: BENCH=-bars)
	$(BUILD) run ./test/bench/stall -bin $(ASHLAR) $(BENCH)

stall-nfs: deps ## measure failover times for a Linux NFS client that holds a lock (MOVES=200, STALL="-vers 3 -sorts kill")
	scripts/deps.sh guests
	$(INTEGRATION) -count 1 -timeout 0 -v -run StallsOfNFS ./test/integration/guests -moves $(MOVES) $(STALL)

soak: deps build ## run all kinds of file operations through two mounts for SOAK=30m. Fails on an error, a difference or a leak
	$(BUILD) run ./test/soak -bin $(ASHLAR) -for $(SOAK)

placement-sites: ## run placement alone at 144 and 1,000 disks, with random growth, losses and group sizes
	$(BUILD) test -count 1 -timeout 1h -v -run 'LargeSites|RebalancingEnds' ./internal/master/meta/placement -site-seeds 8

backup-scale: deps ## back up 100 changed blocks among ENTRIES=1000000 files, and send and restore 100 random snapshots
	$(INTEGRATION) -count 1 -timeout 3h -v -run 'IncrementalBackupCosts|EveryReceived' ./test/integration/e2e -backup-files $(ENTRIES) -stream-rounds 100

entries: deps ## create, list, search and empty a directory of ENTRIES=1000000 files, and check memory use
	ASHLAR_POSIX_ENTRIES=$(ENTRIES) $(INTEGRATION) -count 1 -timeout 3h -v -run LargeDirectory ./test/integration/posix

applications: ## run real applications on mounts while nodes are killed, and compare with a local disk (some: PROGRAMS='git|nginx')
	scripts/deps.sh applications
	ASHLAR_APPLICATIONS=all $(INTEGRATION) -count 1 -timeout 1h -parallel 4 -v -run 'TestApplications/^($(PROGRAMS))$$' ./test/integration/applications

database-snapshots: ## take 20 volume snapshots of PostgreSQL under load, and start it from each
	scripts/deps.sh postgresql
	ASHLAR_APPLICATIONS=all $(INTEGRATION) -count 1 -timeout 30m -v -run StartsFromEachSnapshot ./test/integration/applications

fuzz: ## run each fuzz target for FUZZ=10s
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

vulnerabilities: ## check the dependencies for known vulnerabilities
	scripts/vulnerabilities.sh

man: build ## write manual pages to docs/man
	$(ASHLAR) man docs/man

dist: build ## build deb and rpm packages and a container image in dist/ (another version: VERSION=1.2.3)
	packaging/build.sh $(ASHLAR) dist

packages: dist ## test the packages (install, upgrade, purge on three machines), the container image and go install
	scripts/packages.sh

clean: ## remove the build output, but keep ./run
	rm -rf $(BIN) dist docs/man
