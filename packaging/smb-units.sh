#!/bin/sh
# After installation and removal of ashlar-smb: dpkg says configure and remove, rpm how many are left.
set -e
command -v systemctl >/dev/null || exit 0
case $1 in
[0-9]*) units='smb nmb ctdb winbind' ;;
*) units='smbd nmbd ctdb winbind' ;;
esac
for unit in $units; do
	case $1 in
	configure | [1-9]*)
		if [ -d /run/systemd/system ] && systemctl --quiet is-active "$unit.service"; then
			systemctl stop "$unit.service"
		fi
		systemctl mask "$unit.service" || echo "ashlar-smb: cannot mask $unit.service. Make sure that it does not start, because the gateway runs Samba itself"
		;;
	remove | 0) systemctl unmask "$unit.service" ;;
	esac
done
