#!/usr/bin/env bash
# Checks the dependencies for known vulnerabilities with govulncheck. The database comes from the Go
# module proxy, so the check works wherever the build does. GOVULNDB names another database.
set -euo pipefail
cd "$(dirname "$0")/.."

if [ -z "${GOVULNDB:-}" ]; then
	module=golang.org/x/vulndb@$(go list -m -f '{{.Version}}' golang.org/x/vulndb@latest)
	(cd / && go mod download "$module") # Outside the repository, so that go.sum does not change.
	GOVULNDB=file://$(go env GOMODCACHE)/$module/data/osv
	echo "vulnerabilities: the database is $module"
fi
# The standard library is checked in the release that go.mod selects. GOTOOLCHAIN can override that choice.
selected=$(sed -n 's/^toolchain //p' go.mod) used=$(go env GOVERSION)
if [ "$used" != "$selected" ]; then
	echo "warning: this checks $selected from go.mod, but you build with $used, whose standard library may be vulnerable"
fi
GOVERSION=$selected go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 -db "$GOVULNDB" ./...
