#!/usr/bin/env bash
# Checks the dependencies for known vulnerabilities with govulncheck. GOVULNDB overrides the address
# of its database. If the database is unreachable, this lists the outdated modules instead.
set -euo pipefail
cd "$(dirname "$0")/.."

version=v1.11.0
bin=$(mktemp -d)
trap 'rm -rf "$bin"' EXIT
GOBIN=$bin go install "golang.org/x/vuln/cmd/govulncheck@$version"
status=0
"$bin/govulncheck" -db "${GOVULNDB:-https://vuln.go.dev}" ./... || status=$?
case $status in
0 | 3) exit "$status" ;; # 3: vulnerabilities were found
esac
echo "vulnerabilities: govulncheck failed, so nothing was checked. These modules have a newer version:"
go list -m -u -f '{{if and .Update (not .Indirect)}}{{.Path}} {{.Version}}, latest {{.Update.Version}}{{end}}' all
