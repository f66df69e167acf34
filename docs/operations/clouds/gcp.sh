#!/bin/sh
# Routes a floating IPv4 address to this Compute Engine instance. The address must be outside
# all subnets of the network. Each instance must have the same name as its gateway, must have
# IP forwarding enabled, and needs permission to change routes.
# Install this hook in /etc/ashlar/address.d.
# Arguments: take|taken|release ADDRESS/LENGTH INTERFACE GATEWAY
set -eu
[ "$1" = take ] || exit 0 # on release, another gateway may already hold the address
address=${2%/*}
network=default
route=ashlar-$(echo "$address" | tr . -)
hop=$(gcloud compute routes list --filter "name=$route" --format 'value(nextHopInstance)')
[ "${hop##*/}" != "$4" ] || exit 0
zone=$(gcloud compute instances list --filter "name=$4" --format 'value(zone)')
[ -z "$hop" ] || gcloud compute routes delete "$route" --quiet
gcloud compute routes create "$route" --network "$network" --destination-range "$address/32" \
	--next-hop-instance "$4" --next-hop-instance-zone "$zone"
