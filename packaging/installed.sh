#!/bin/sh
# Runs after installation and upgrade. It never starts or restarts the node: a new node has no
# configuration yet, and the administrator restarts all upgraded nodes together.
set -e
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	if systemctl --quiet is-active ashlar.service; then
		echo "ashlar: the node still runs the previous version. To use the new version, run: systemctl restart ashlar"
		echo "ashlar: install the package on every node first, and then restart all nodes together"
	fi
fi
