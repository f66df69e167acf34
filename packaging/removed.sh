#!/bin/sh
# Runs after removal, upgrade and purge. Stored data is never removed. A purge removes the
# configuration files that `ashlar install` wrote.
set -e
[ ! -d /run/systemd/system ] || systemctl daemon-reload
if [ "$1" = purge ] && [ -d /etc/ashlar ]; then
	cd /etc/ashlar
	if [ -e ashlar.toml ]; then
		setting() { sed -n "s/^ *$1 *= *[\"']\([^\"']*\)[\"'].*/\1/p" ashlar.toml; }
		disks=$(setting data)/chunkserver/disks # has the disks from `ashlar disk add`
		{
			setting data
			setting path
			[ ! -r "$disks" ] || sed -n 's/^added:[^ ]* "\(.*\)"$/\1/p' "$disks"
		} | sed 's/.*/ashlar: the data in & was not removed/'
	fi
	rm -f ashlar.toml client.toml secret
	cd /
	rmdir --ignore-fail-on-non-empty /etc/ashlar
fi
