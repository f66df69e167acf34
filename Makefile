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

.PHONY: help build run test unit script e2e trust console coherence released posix applications initiator guests guests-long nfstest smb smb-long bench-smb faults damage damage-all sim chaos chaos-disks chaos-iscsi chaos-nfs race lint bench bench-iscsi bench-nfs bench-nfs-guest scale stall stall-nfs soak entries fuzz deps check vulnerabilities man dist packages clean crash

help: ## list the targets
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 12

build: ## build bin/ashlar
	CGO_ENABLED=0 $(GO) build -trimpath -ldflags '$(LDFLAGS)' -o $(ASHLAR) ./cmd/ashlar

run: deps build ## start a three-node cluster under ./run, mounted at ./run/mnt, with an iSCSI target
	@echo "starting $(NODES) nodes under ./$(RUN); Ctrl-C stops them, data stays; try: make run, then ls $(RUN)/mnt, or iscsi-inq with what follows target="
	exec $(ASHLAR) dev up --dir $(RUN) --nodes $(NODES) --mount $(RUN)/mnt --target --console 127.0.0.1:9425

test: deps ## run every test: unit, stories, end to end
	scripts/test.sh

unit script e2e coherence released posix initiator guests address trust console smb faults: deps ## run one stage of the tests
	scripts/test.sh $@

damage: ## damage each structure of each kind of file on one node, and check that nothing is lost
	scripts/test.sh $@

damage-all: ## the same with every case alone and in every scenario; CASES=groups/last-frame for some
	$(GO) test -count 1 -timeout 1h -run 'TestDamage/$(CASES)' ./test/damage -all

guests-long: deps ## the longer tests with real kernels: multipath under every fault, SCSI through two gateways, OCFS2, LVM, systemd, NFS under every fault and over TLS
	scripts/deps.sh guests
	ASHLAR_E2E=required ASHLAR_GUESTS_LONG=1 $(GO) test -count 1 -timeout 30m -v -run 'Two|FloatingPortal|Systemd|ProgramsOverNFS|Newer' ./test/integration/guests
	ASHLAR_E2E=required ASHLAR_GUESTS_LONG=1 $(GO) test -count 1 -timeout 30m -v -run OverNFS ./test/integration/guests -vers 3

nfstest: deps ## NetApp's suite against a gateway, from a virtual machine; ONLY=lock chooses runs
	scripts/deps.sh guests
	ASHLAR_E2E=required ASHLAR_GUESTS_LONG=1 $(GO) test -count 1 -timeout 1h -v -run 'TestNFStest/($(ONLY))' ./test/integration/guests

crash: ## cut the power before every step of disks, logs and stores: ASHLAR_CRASH_SEEDS=how many workloads
	ASHLAR_CRASH_SEEDS=$${ASHLAR_CRASH_SEEDS:-50} $(GO) test -timeout 30m -count 1 -run 'PowerMay|PowerLoss|NeverBegunTwice|OldOrNew|Power|Torn' \
		./internal/chunkserver/chunkstore ./internal/master/kv ./internal/master/consensus/... ./internal/master ./internal/chunkserver

sim: ## simulate clusters under faults: SEED=first RUNS=how many, or FOR=5m
	scripts/sim.sh -from $(SEED) -runs $(RUNS) -for $(FOR)

chaos: deps build ## real processes under faults of every sort for DURATION=20m, or SCHEDULES=100 short ones, then 12 each of chaos-disks and chaos-nfs; CHAOS="-seed 7 -rounds 1" for one round
	$(GO) run ./test/chaos -bin $(ASHLAR) $(if $(SCHEDULES),-short -rounds $(SCHEDULES),-for $(DURATION)) $(CHAOS)
	$(if $(CHAOS),,$(DISKS) -rounds 12)
	$(if $(CHAOS),,$(GO) run ./test/chaos -nfs -bin $(ASHLAR) -short -rounds 12)

DISKS = $(GO) run ./test/chaos -disks -short -clusters 4 -bin $(ASHLAR)
chaos-disks: deps build ## the same with every node on ext4, XFS and btrfs of disks that fail, hang and lose power: SCHEDULES=200, and a table at the end
	$(DISKS) $(if $(SCHEDULES),-rounds $(SCHEDULES),-for $(DURATION)) $(CHAOS)

chaos-iscsi: deps build ## the same with initiators at three gateways that share an image
	$(GO) run ./test/chaos -iscsi -bin $(ASHLAR) $(if $(SCHEDULES),-short -rounds $(SCHEDULES),-for $(DURATION)) $(CHAOS)

chaos-nfs: deps build ## the same with clients of NFS whose addresses move between three gateways
	$(GO) run ./test/chaos -nfs -bin $(ASHLAR) $(if $(SCHEDULES),-short -rounds $(SCHEDULES),-for $(DURATION)) $(CHAOS)

race: ## run unit tests and stories under the race detector
	$(GO) test -race -timeout 15m $$($(GO) list ./... | grep -v -e /test/integration/e2e -e /test/chaos -e /test/integration/smb -e /test/damage)

lint: ## run golangci-lint, installed into bin/ the first time
	scripts/lint.sh

bench: deps build ## measure mounted volumes against a local directory and peers: a table of ratios
	$(GO) run ./test/bench/files -bin $(ASHLAR) $(BENCH)

bench-iscsi: deps build ## measure LUNs against those of tgt: a table of ratios; fails when a bar is missed
	scripts/deps.sh peers
	$(GO) run ./test/bench/iscsi -bin $(ASHLAR) $(BENCH)

bench-nfs: deps build ## measure NFS against Ganesha and knfsd over a mount, and its memory; fails when a bar is missed
	scripts/deps.sh peers
	$(GO) run ./test/bench/nfs -bin $(ASHLAR) $(BENCH)

smb-long: deps ## SMB: smbtorture beside the local disk, every failure of a head, a domain
	scripts/deps.sh domain
	ASHLAR_E2E=required $(GO) test -count 1 -v -timeout 1h -parallel 6 -skip 'Speed|HundredThousand' ./test/integration/smb

bench-smb: deps ## measure SMB against Samba on the local disk, and its failover; fails when a bar is missed
	ASHLAR_E2E=required $(GO) test -count 1 -v -timeout 1h -run 'Speed|HundredThousand|ACopy/power|ACopy/moved|ACopy/drained' ./test/integration/smb -bars

bench-nfs-guest: deps ## the same against knfsd within an emulated machine, where this kernel has none
	scripts/deps.sh guests
	ASHLAR_E2E=required $(GO) test -run '^$$' -bench Knfsd -benchtime 1x ./test/integration/guests

scale: build ## measure what must hold at 10 million inodes and 64 clients at once; fails when a bar is missed
	$(GO) run ./test/bench/scale -bin $(ASHLAR)

stall: deps build ## measure how long applications wait when a node is killed, paused or silent; fails when a bar is missed
	$(GO) run ./test/bench/stall -bin $(ASHLAR)

stall-nfs: deps ## the same for a kernel's NFS client that holds a lock, over MOVES=200 of its address; STALL="-vers 3 -sorts kill"
	scripts/deps.sh guests
	ASHLAR_E2E=required $(GO) test -count 1 -timeout 0 -v -run StallsOfNFS ./test/integration/guests -moves $(MOVES) $(STALL)

soak: deps build ## everything a file system can do, on one tree through two mounts, for SOAK=30m; fails on an error, a difference or a leak
	$(GO) run ./test/soak -bin $(ASHLAR) -for $(SOAK)

entries: deps ## a directory of ENTRIES=1000000 names: made, listed, looked through, emptied, in bounded memory
	ASHLAR_E2E=required ASHLAR_POSIX_ENTRIES=$(ENTRIES) $(GO) test -count 1 -timeout 3h -v -run LargeDirectory ./test/integration/posix

applications: ## programs that people run, compared with the local disk while nodes are killed; PROGRAMS='git|nginx' for some
	scripts/deps.sh applications
	ASHLAR_E2E=required ASHLAR_APPLICATIONS=all $(GO) test -count 1 -timeout 1h -parallel 4 -v -run 'TestApplications/^($(PROGRAMS))$$' ./test/integration/applications

fuzz: ## run every fuzz target for FUZZ (default 10s) each
	scripts/fuzz.sh $(FUZZ)

deps: ## install what the tests need from the system
	scripts/deps.sh

check: ## what a change must pass before review: formatting, go.mod, build, vet, house rules
	@test -z "$$(gofmt -l $$(git ls-files '*.go'))" || { echo "not formatted:"; gofmt -l $$(git ls-files '*.go'); exit 1; }
	$(GO) mod tidy -diff
	$(GO) build ./...
	$(GO) vet ./...
	$(GO) vet -tags simruntime ./test/sim
	$(GO) test ./test/tidy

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
