#!/bin/sh
# Prints the version of this source tree, for the binary and the packages: the release number
# from internal/sys/release and, in a git checkout, "+COUNT.gCOMMIT". COUNT is the number of
# commits, so apt and dnf treat a later build of the same release as an upgrade.
set -eu
cd "$(dirname "$0")/.."

version=$(sed -En 's/^[[:space:]]*(Major|Minor|Patch) = //p' internal/sys/release/release.go | paste -sd. -)
if [ -z "$version" ]; then
	echo "version: cannot find the release number in internal/sys/release/release.go" >&2
	exit 1
fi
if [ -e .git ] && count=$(git rev-list --count HEAD 2>/dev/null); then
	version=$version+$count.g$(git rev-parse --short HEAD)
	git diff --quiet HEAD || version=$version.dirty
fi
echo "$version"
