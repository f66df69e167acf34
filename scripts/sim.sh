#!/usr/bin/env bash
# Builds the simulation on its deterministic runtime and runs it.
#
#   scripts/sim.sh                     seeds for a minute
#   scripts/sim.sh -from 1 -runs 1000  a thousand seeds
#   scripts/sim.sh -for 5m             for five minutes
#   scripts/sim.sh -for 5m -totals F   also count the runs since each rare event in the file F
#   scripts/sim.sh -at COMMIT ...      build that commit, and run it with the other arguments
#   scripts/sim.sh -same               10 seeds twice: every run repeats
#   scripts/sim.sh -seed 7 [-log F] [-events F] [-schedule F]
#                                      one run, with its logs, events, faults
#   scripts/sim.sh -runs 20 -with files,dark -without gateways,nfs
#                                      force features and faults; also with -seed
#   scripts/sim.sh -scale small        the scenarios on hard disks: small, large or some names
#   scripts/sim.sh -scale NAME -log F  one of them, with its logs
set -euo pipefail
cd "$(dirname "$0")/.."

at='' args=()
while [ $# -gt 0 ]; do
	case $1 in
	-at) at=${2:?-at needs a commit} && shift ;;
	-at=*) at=${1#*=} ;;
	# With -at the run has another working directory.
	-log | -events | -schedule | -dir | -totals) args+=("$1" "$(realpath -m -- "${2:?$1 needs a path}")") && shift ;;
	-log=?* | -events=?* | -schedule=?* | -dir=?* | -totals=?*) args+=("${1%%=*}" "$(realpath -m -- "${1#*=}")") ;;
	*) args+=("$1") ;;
	esac
	shift
done
set -- "${args[@]}"

if [ -n "$at" ]; then
	commit=$(git rev-parse --quiet --verify "$at^{commit}") || { echo "sim.sh: cannot find the commit $at" >&2; exit 2; }
	clone=$(mktemp -d)
	trap 'rm -rf "$clone"' EXIT
	git clone --quiet --shared --no-checkout . "$clone"
	git -C "$clone" checkout --quiet --detach "$commit"
	"$clone/scripts/sim.sh" "$@"
	exit
fi

commit=$(git rev-parse --short=12 HEAD 2>/dev/null) || commit=unknown
[ -z "$(git --no-optional-locks status --porcelain 2>&1)" ] || commit+=-dirty

out=bin/sim # copies of the runtime are in a folder that go ./... leaves out
mkdir -p "$out"
exec 9>"$out/lock" # one build at a time
flock 9
# Go refuses an overlay in the module cache, where it keeps a toolchain that it has downloaded.
if [[ $(go env GOROOT) == "$(go env GOMODCACHE)"/* ]]; then
	ln -sfn "$(go env GOROOT)" "$out/_go"
	export GOROOT=$PWD/$out/_go PATH=$PWD/$out/_go/bin:$PATH GOTOOLCHAIN=local
fi
overlay=$(CGO_ENABLED=0 go run -trimpath ./test/sim/runtime -o "$out/_runtime")
# With cgo a thread has things in the heap that only the thread leads to, and this runtime
# keeps those where the garbage collector does not look. With -trimpath a seed gives the same
# run in every clone.
# The overlay recompiles every package, which is faster with GOGC and without debugging information.
CGO_ENABLED=0 GOGC=400 go test -c -vet=off -gcflags=all=-dwarf=false -ldflags=-w -trimpath -tags simruntime -overlay "$overlay" -o "$out/sim.test" ./test/sim
# The next build may replace the file, so run the binary through a descriptor.
exec 8<"$out/sim.test" 9>&-
sim=/proc/self/fd/8
# The collector would free the threads' buffers for profiles, which the runtime goes on writing to.
export GODEBUG=profstackdepth=0

case " $* " in
*" -seed "*) # as test/sim runs it among others, down to the number of arguments
	declare -A o=([seed]='' [dir]='' [schedule]='' [log]='' [events]='' [with]='' [without]='')
	while [ $# -gt 0 ]; do
		name=${1#-}
		[ -v "o[$name]" ] && [ $# -gt 1 ] || { echo "sim.sh: cannot use $1 here. With -seed, the flags are -log, -events, -schedule, -dir, -with and -without, and each needs a value" >&2; exit 2; }
		o[$name]=$2
		shift 2
	done
	exec env -i GOMAXPROCS=1 GOGC=off GODEBUG=profstackdepth=0 "$sim" '-test.run=^TestOneSeed$' \
		"-seed=${o[seed]}" "-dir=${o[dir]}" "-schedule=${o[schedule]}" "-log=${o[log]}" "-events=${o[events]}" \
		"-with=${o[with]}" "-without=${o[without]}" "-commit=$commit"
	;;
*" -scale "*) exec -a sim.test "$sim" "-commit=$commit" -test.v -test.timeout 0 -test.run '^TestScenariosOnHardDisksMeetTheirTargets$' "$@" ;;
*" -same "*) exec -a sim.test "$sim" "-commit=$commit" -test.v -test.timeout 0 -test.run '^TestTheSameSeedIsTheSameRun$' ;;
*) exec -a sim.test "$sim" "-commit=$commit" -test.v -test.timeout 0 -test.run '^TestSeeds$' "$@" ;;
esac
