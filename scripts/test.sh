#!/usr/bin/env bash
# Runs the tests in stages, each within a budget of time. Budgets are for two
# idle cores; a stage that takes twice as long fails, with the stacks of what
# was running, and one that takes longer than its budget says so.
#
#   scripts/test.sh                 every stage
#   scripts/test.sh unit sim        some of them
#
# unit    every package but the ones below
# sim     whole clusters simulated under faults: 10 seeds twice, then others
# damage  each structure of each kind of file is damaged on one node of an in-memory cluster
# beside  begins sim on what processor time the stages after it leave: they wait most of theirs
# script  the stories: command lines against a cluster of real processes
# e2e     files end to end: a mounted volume while nodes are killed
# coherence  what mounts see of each other: data, names, locks, and ctdb's ping_pong
# released  what released commits stored, said and offered still works
# posix   every call compared with the local file system
# applications  some of the programs of make applications, compared likewise
# initiator  the conformance suite of libiscsi against two gateways, while a third is killed
# guests  a real kernel's initiator, multipath and NFS client, in virtual machines; make guests-long has more
# address  who answers for floating addresses, on hosts that are network namespaces
# smb      Samba and CTDB at three gateways on such hosts
# trust   who may do what, keys and tokens, and what can be read on the wire
# console  the console in a real browser, metrics and alerts, while things break
# faults  real processes in network namespaces suffer; histories are checked
set -uo pipefail
cd "$(dirname "$0")/.."

module=github.com/ashlarfs/ashlar
simleast=45 # seconds for seeds, however long the rest took
failed=()
simulation=
logs=$(mktemp -d)
trap 'rm -rf "$logs"; [ -z "$simulation" ] || kill -- "-$simulation" 2>/dev/null' EXIT

# stage NAME BUDGET_SECONDS PACKAGES... runs go test and prints its own lines.
stage() {
	local name=$1 budget=$2
	shift 2
	local limit=$((2 * budget)) began=$SECONDS
	echo "=== stage $name, ${budget}s, at most ${limit}s"
	if ! timeout --foreground -k 15 $((limit + 15)) \
		go test -count=1 -timeout "${limit}s" "$@" 2>&1 | tee "$logs/$name"; then
		failed+=("$name")
	fi
	local took=$((SECONDS - began))
	echo "=== stage $name took ${took}s"
	[ "$took" -le "$budget" ] || echo "=== stage $name is over its budget of ${budget}s"
}

# complaints prints what the failed tests of a stage said themselves, without the logs
# that they showed: those are above, and long.
complaints() {
	awk '
		/^=== (RUN|NAME|CONT) / { test = $3 }
		/^ *--- FAIL: /         { test = $3; if (!(test in failed)) { failed[test] = ++n; names[n] = test } }
		/^ +[a-z_0-9]+_test\.go:[0-9]+: / { said[test] = said[test] "\n" substr($0, 1, 400) }
		/^panic: /              { print }
		END { for (i = 1; i <= n; i++) print "=== " names[i] " failed" said[names[i]] }
	' "$1"
}

# simulate BUDGET_SECONDS runs the simulation: that runs repeat, and that seeds
# pass, the same ones every time, as many as fit into what is left.
simulate() {
	local budget=$1 began=$SECONDS left
	local end=$((began + 2 * budget))
	echo "=== stage sim, ${budget}s, at most $((2 * budget))s"
	if timeout --foreground -k 15 $((end - SECONDS)) scripts/sim.sh -same 2>&1 | tee "$logs/sim"; then
		left=$((budget - 20 - SECONDS + began)) # the last runs go on for a while
		timeout --foreground -k 15 $((end - SECONDS)) scripts/sim.sh -from 1 -for $((left > simleast ? left : simleast))s 2>&1 | tee -a "$logs/sim" || failed+=(sim)
	else
		failed+=(sim)
	fi
	local took=$((SECONDS - began))
	echo "=== stage sim took ${took}s"
	[ "$took" -le "$budget" ] || echo "=== stage sim is over its budget of ${budget}s"
}

# beside runs simulate in the background, at the priority of an idle task.
beside() {
	set -m # in a process group of its own, to be ended with this script
	(
		chrt -i -p 0 $BASHPID || renice -n 19 -p $BASHPID
		failed=()
		simulate 480
		exit ${#failed[@]}
	) >"$logs/beside" 2>&1 &
	simulation=$!
	set +m
}

run() {
	case $1 in
	unit)
		# Two packages at a time: those that take longest wait most of it.
		stage unit 360 -p 2 $(go list ./... | grep -v -E "^$module/(test/(damage|address|trust|console|smb|e2e|stall|chaos|released|posix|applications|initiator|guests|packages)|cmd/ashlar)\$")
		;;
	sim)
		simulate 170 # make sim tries other seeds
		;;
	damage)
		stage damage 120 ./test/damage
		;;
	script)
		stage script 120 ./cmd/ashlar
		;;
	e2e)
		ASHLAR_E2E=required stage e2e 360 -p 1 -v -skip '^Test(Locks|Coherence)' ./test/integration/e2e ./test/bench/stall
		;;
	coherence)
		ASHLAR_E2E=required stage coherence 80 -v -run '^Test(Locks|Coherence)' ./test/integration/e2e
		;;
	released)
		ASHLAR_E2E=required stage released 200 ./test/released
		;;
	posix)
		ASHLAR_E2E=required stage posix 70 ./test/integration/posix
		;;
	applications)
		ASHLAR_E2E=required stage applications 75 -v -parallel 4 ./test/integration/applications # they wait most of the time
		;;
	initiator)
		ASHLAR_E2E=required stage initiator 150 -parallel 4 ./test/integration/initiator # many of its tests sleep
		;;
	guests)
		# The machine is built outside the budget: it is fetched once.
		if scripts/deps.sh guests && scripts/guest.sh >/dev/null; then
			ASHLAR_E2E=required stage guests 500 -v ./test/integration/guests
		else
			failed+=(guests)
		fi
		;;
	smb)
		ASHLAR_E2E=required stage smb 120 -v -short ./test/integration/smb
		;;
	trust)
		ASHLAR_E2E=required stage trust 150 -v ./test/integration/trust
		;;
	console)
		ASHLAR_E2E=required stage console 200 -v ./test/integration/console
		;;
	address)
		ASHLAR_E2E=required stage address 170 -v ./test/integration/address
		;;
	faults)
		stage faults 210 -v ./test/chaos
		;;
	beside)
		beside
		;;
	*)
		echo "test.sh: no stage $1; there are unit, damage, sim, beside, script, e2e, coherence, released, posix, applications, initiator, guests, address, trust, console, smb and faults" >&2
		exit 2
		;;
	esac
}

[ $# -gt 0 ] || set -- unit damage beside script e2e coherence released posix applications initiator guests address trust console smb faults

echo "=== building"
go build ./... && go vet ./... && go vet -tags simruntime ./test/sim || exit 1
for s in "$@"; do
	run "$s"
done
if [ -n "$simulation" ]; then
	wait "$simulation" || failed+=(sim)
	simulation=
	cat "$logs/beside"
fi
if [ ${#failed[@]} -gt 0 ]; then
	for s in "${failed[@]}"; do
		[ ! -e "$logs/$s" ] || complaints "$logs/$s"
	done
	echo "FAILED: ${failed[*]}"
	exit 1
fi
echo "all stages passed"
