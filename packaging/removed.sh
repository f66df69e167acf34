#!/bin/sh
# Runs after removal, upgrade and purge. Stored data is never removed. A purge removes the
# configuration files that `ashlar install` wrote.
set -e
[ ! -d /run/systemd/system ] || systemctl daemon-reload
if [ "$1" = purge ] && [ -d /etc/ashlar ]; then
	cd /etc/ashlar
	[ ! -e ashlar.toml ] || sed -n 's/^ *\(data\|path\) *= *"\(.*\)"/ashlar: the data in \2 was not removed/p' ashlar.toml
	rm -f ashlar.toml client.toml secret
	cd /
	rmdir --ignore-fail-on-non-empty /etc/ashlar
fi
