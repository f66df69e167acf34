#!/usr/bin/env bash
# Runs golangci-lint, which is built once and kept in ASHLAR_CACHE, or otherwise in ~/.cache/ashlar.
set -euo pipefail
cd "$(dirname "$0")/.."

version=v2.15.0
cache=${ASHLAR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/ashlar}
lint=$cache/golangci-lint-$version-$(go env GOVERSION)
export GOGC=400 # saves CPU time
if [ ! -x "$lint" ]; then
	echo "lint: building golangci-lint $version in $cache"
	mkdir -p "$cache"
	tmp=$(mktemp -d)
	trap 'rm -rf "$tmp"' EXIT
	GOBIN=$tmp CGO_ENABLED=0 go install -trimpath "github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$version"
	mv "$tmp/golangci-lint" "$lint"
fi
# The flags of the Makefile, so that the linter finds the compiled packages in the build cache.
CGO_ENABLED=0 GOFLAGS="-trimpath $(go env GOFLAGS)" exec "$lint" run ./...
