#!/bin/bash
# Compares `rm -rf` on a mount with and without the trash, and measures the restore of the tree.
#
#	ASHLAR_CLUSTER=client.toml test/bench/trash.sh MOUNTPOINT VOLUME [FILES [ROUNDS]]
#
# VOLUME must be mounted at MOUNTPOINT. The script empties the volume's trash.
set -euo pipefail
mnt=$1 volume=$2 files=${3:-100000} rounds=${4:-3}
ashlar=${ASHLAR:-ashlar}
tree=$mnt/trash-bench
TIMEFORMAT=%R

fill() {
	for ((d = 0; d * 1000 < files; d++)); do
		mkdir -p "$tree/$d"
		for ((f = 0; f < 1000 && d * 1000 + f < files; f++)); do echo "$d $f" >"$tree/$d/$f"; done
	done
	sync -f "$mnt"
}

listing() { find "$tree" -printf '%p %i %m %U %G %s %T@\n' | sort | sha256sum; }

# The sync includes the deletions that the mount has buffered.
remove() { rm -rf "$tree" && sync "$mnt"; }

seconds() { { time "$@" >/dev/null 2>&3; } 3>&2 2>&1; }

median() { printf '%s\n' "$@" | sort -n | sed -n "$((($# + 1) / 2))p"; }

await_deletion() { until "$ashlar" status -json | grep '"layers_deleting": 0' >/dev/null; do sleep 0.2; done; }

without=() with=() restores=()
for ((round = 1; round <= rounds; round++)); do
	for keep in off 1d; do
		await_deletion
		"$ashlar" trash set "$volume" --keep $keep --force >/dev/null
		fill
		before=$(listing)
		took=$(seconds remove)
		if [ $keep = off ]; then without+=("$took"); else with+=("$took"); fi
	done
	restores+=("$(seconds "$ashlar" trash restore "$volume:/trash-bench")")
	[ "$(listing)" = "$before" ] || { echo "the restored tree differs" >&2; exit 1; }
	echo "round $round: rm -rf ${without[-1]} s without the trash and ${with[-1]} s with it, identical restore ${restores[-1]} s"
	remove
	"$ashlar" trash empty "$volume" --force >/dev/null
done
awk -v files="$files" -v with="$(median "${with[@]}")" -v without="$(median "${without[@]}")" -v restore="$(median "${restores[@]}")" 'BEGIN {
	printf "medians for %d files: rm -rf with the trash takes %.2f times as long (target: 1.2), and the restore %s s\n", files, with / without, restore
}'
