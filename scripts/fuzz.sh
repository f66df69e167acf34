#!/usr/bin/env bash
# Runs every fuzz target for a while each: scripts/fuzz.sh 30s
set -euo pipefail
cd "$(dirname "$0")/.."

time=${1:-10s}
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
status=0
for dir in $(git grep -l '^func Fuzz' -- '*_test.go' | xargs dirname | sort -u); do
	# One binary serves all targets of a package. They use the same corpus as go test -fuzz.
	go test -c -vet=off -ldflags=-w -fuzz . -o "$tmp/fuzz.test" "./$dir"
	corpus=$(go env GOCACHE)/fuzz/$(go list -find "./$dir")
	for target in $("$tmp/fuzz.test" -test.list '^Fuzz'); do
		echo "=== $target in ./$dir"
		# By default, the minimization of one large input can take a minute, during which nothing else is tried.
		(cd "$dir" && "$tmp/fuzz.test" -test.run '^$' -test.fuzz "^$target\$" -test.fuzztime "$time" -test.fuzzminimizetime 100x \
			-test.fuzzcachedir "$corpus") >"$tmp/log" 2>&1 ||
			{ status=1 && cat "$tmp/log"; }
	done
done
exit $status
