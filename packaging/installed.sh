#!/bin/sh
# Runs after installation and upgrade. It never starts or restarts the node: a new node has no
# configuration yet, and the administrator restarts upgraded nodes one at a time.
set -e
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	if systemctl --quiet is-active ashlar.service; then
		echo "ashlar: the node still runs the previous version. To use the new version, run: systemctl restart ashlar"
		echo "ashlar: restart one node at a time, and only while \`ashlar status\` reports ok"
	fi
fi
