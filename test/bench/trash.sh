#!/bin/bash
# Compares `rm -rf` on a mount with and without the trash, and measures the restore of the tree.
#
#	ASHLAR_CLUSTER=client.toml test/bench/trash.sh MOUNTPOINT VOLUME [FILES]
#
# VOLUME must be mounted at MOUNTPOINT. The script empties the volume's trash.
set -euo pipefail
mnt=$1 volume=$2 files=${3:-100000}
ashlar=${ASHLAR:-ashlar}
tree=$mnt/trash-bench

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

for keep in off 1d; do
	"$ashlar" trash set "$volume" --keep $keep --force >/dev/null
	fill
	before=$(listing)
	TIMEFORMAT="rm -rf of $files files, retention $keep: %R s"
	time remove
	until "$ashlar" status -json | grep '"layers_deleting": 0' >/dev/null; do sleep 0.2; done
done
TIMEFORMAT="restore: %R s"
time "$ashlar" trash restore "$volume:/trash-bench"
[ "$(listing)" = "$before" ] || { echo "the restored tree differs" >&2; exit 1; }
echo "the restored tree is identical"
remove
"$ashlar" trash empty "$volume" --force
