#!/bin/sh
# Assigns a floating IP of Hetzner Cloud, of IPv4, to this server. Servers are named as their gateways;
# the token is in the node's HCLOUD_TOKEN.
# For /etc/ashlar/address.d, called with: take|taken|release ADDRESS/LENGTH INTERFACE GATEWAY
set -eu
[ "$1" = take ] || exit 0 # at release it may be another's already
address=${2%/*}
all=$(hcloud floating-ip list --output noheader --output columns=id,ip)
id=$(echo "$all" | awk -v ip="$address" '$2 == ip { print $1 }')
hcloud floating-ip assign "${id:?the project has no floating IP $address}" "$4"
