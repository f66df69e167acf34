#!/bin/sh
# After installation and upgrade. Nothing is started or restarted: a node has to be configured
# first, and upgraded while the others suffice.
set -e
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	if systemctl --quiet is-active ashlar.service; then
		echo "ashlar: the node goes on with what it was started with, until: systemctl restart ashlar"
		echo "ashlar: one node at a time, when \`ashlar status\` says ok"
	fi
fi
