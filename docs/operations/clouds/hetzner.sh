#!/bin/sh
# Assigns a Hetzner Cloud floating IPv4 address to this server. Each server must have the same
# name as its gateway. Set the API token in HCLOUD_TOKEN in the node's environment.
# Install this hook in /etc/ashlar/address.d.
# Arguments: take|taken|release ADDRESS/LENGTH INTERFACE GATEWAY
set -eu
[ "$1" = take ] || exit 0 # on release, another gateway may already hold the address
address=${2%/*}
all=$(hcloud floating-ip list --output noheader --output columns=id,ip)
id=$(echo "$all" | awk -v ip="$address" '$2 == ip { print $1 }')
hcloud floating-ip assign "${id:?the project has no floating IP $address}" "$4"
