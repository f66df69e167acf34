# Everything a contributor runs. CI runs the same targets.

GO     ?= go
BIN    := bin
ASHLAR := $(BIN)/ashlar
RUN    ?= run
NODES  ?=

VERSION ?= $(shell scripts/version.sh)
LDFLAGS := -s -w -X main.version=$(VERSION)

# Without cgo and with -trimpath, every target shares one build cache.
BUILD  := CGO_ENABLED=0 GOFLAGS="-trimpath $$($(GO) env GOFLAGS)" $(GO)
RUNNER := $(BUILD) run ./test/runner $(if $(AREA),-area '$(AREA)') $(if $(FOR),-for $(FOR))

.PHONY: help build run test test-full test-long stress stages bench lint deps check man screenshots dist dist-csi clean

help: ## list the targets
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 13

build: ## build bin/ashlar
	$(BUILD) build -ldflags '$(LDFLAGS)' -o $(ASHLAR) ./cmd/ashlar

run: build ## start three nodes in ./run, mounted at ./run/mnt, with iSCSI and S3
	@echo "Starting the cluster in ./$(RUN). Ctrl-C stops them and keeps the data. For things to try, see docs/start/quick-start.md."
	exec $(ASHLAR) dev up --dir $(RUN) $(if $(NODES),--nodes $(NODES)) --mount $(RUN)/mnt --mount-optional --target --s3 --console 127.0.0.1:9425

test: ## run the package tests and a mounted cluster (all tests of CI: STAGE=ci)
	$(RUNNER) $(STAGE) -- $(ARGS)

test-full: ## run all other stages, as root (some: STAGE=e2e, AREA=nfs or FOR=45m)
	$(RUNNER) -tier full $(if $(FOR),-clone) $(STAGE) -- $(ARGS)

test-long: ## run a stage at its full size (STAGE=chaos ARGS="-for 5m")
	$(RUNNER) -long $(or $(STAGE),$(error name a stage, as in `make test-long STAGE=chaos`. `make stages` lists them)) -- $(ARGS)

stress: ## repeat new and changed tests under CPU load (FOR=5m BASE=main)
	$(RUNNER) -stress $(if $(BASE),-base $(BASE))

stages: ## list the test stages and their last results
	@$(RUNNER) -list

bench: ## compare a mount with MooseFS, GlusterFS and the previous commit
	$(RUNNER) -long bench -- $(BENCH)

lint: ## run golangci-lint, which is built on first use
	scripts/lint.sh

deps: ## install the system packages that most tests need
	scripts/deps.sh

check: export GOGC = 400
check: ## check formatting, vet, other platforms and the repository's rules
	@test -z "$$(gofmt -l $$(git ls-files '*.go'))" || { echo "not formatted:"; gofmt -l $$(git ls-files '*.go'); exit 1; }
	$(GO) mod tidy -diff
	$(BUILD) vet -tags integration ./...
	$(BUILD) vet -tags simruntime ./test/sim
	GOOS=darwin $(BUILD) build . ./client ./admin ./cmd/ashlar
	GOOS=windows $(BUILD) build . ./client ./admin ./cmd/ashlar
	$(BUILD) test ./test/tidy

man: build ## write manual pages to docs/man
	$(ASHLAR) man docs/man

screenshots: ## regenerate the pictures of the console (needs chromium and fonts-inter)
	$(BUILD) test -tags integration -count 1 -timeout 30m ./test/integration/console -run TasksOfTheManual \
		-screenshots '$(CURDIR)/docs/operations' -chart-history $(or $(FOR),10m)

dist: build ## build packages and a container image in dist/ (VERSION=1.2.3)
	packaging/build.sh $(ASHLAR) dist

dist-csi: build ## build the CSI driver's container image and Helm chart in dist/
	packaging/csi/build.sh $(ASHLAR) dist

clean: ## remove the build output, but keep ./run
	rm -rf $(BIN) dist docs/man
