#!/usr/bin/env bash
# Tests the output of make dist: installation on three empty machines, an upgrade from 0.1.0, the
# container image, and go install. Run it as root with `make test-full STAGE=packages`.
#
# The machines have the release of Debian or Ubuntu that runs here. That and the first release
# of Ashlar are kept in ASHLAR_CACHE, otherwise ~/.cache/ashlar.
set -euo pipefail
cd "$(dirname "$0")/.."

cache=${ASHLAR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/ashlar}
release=$(. /etc/os-release && echo "$VERSION_CODENAME")
with=fuse3,systemd
system=$cache/$release-${with/,/-}
if [ ! -e "$system" ]; then
	mkdir -p "$cache"
	rm -rf "$system.new"
	mirror=$(apt-get indextargets --format '$(RELEASE) $(REPO_URI)' 'Created-By: Packages' | sed -n "s/^$release \(http.*\)/\1/p" | sort -u | head -1)
	echo "packages: creating a minimal $release system in $system"
	debootstrap --variant=minbase --include=$with "$release" "$system.new" $mirror >"$cache/debootstrap.log" ||
		{ cat "$cache/debootstrap.log" >&2; exit 1; }
	mv "$system.new" "$system"
fi

ASHLAR_PACKAGES=$PWD/dist ASHLAR_PACKAGES_SYSTEM=$system go test -tags integration -count 1 -timeout 20m -v ./test/integration/packages
