#!/bin/sh
# Routes a floating address of IPv4, which is in no subnet of the network, to this instance of Compute
# Engine. Instances are named as their gateways, may forward IP, and may change routes.
# For /etc/ashlar/address.d, called with: take|taken|release ADDRESS/LENGTH INTERFACE GATEWAY
set -eu
[ "$1" = take ] || exit 0 # at release it may be another's already
address=${2%/*}
network=default
route=ashlar-$(echo "$address" | tr . -)
hop=$(gcloud compute routes list --filter "name=$route" --format 'value(nextHopInstance)')
[ "${hop##*/}" != "$4" ] || exit 0
zone=$(gcloud compute instances list --filter "name=$4" --format 'value(zone)')
[ -z "$hop" ] || gcloud compute routes delete "$route" --quiet
gcloud compute routes create "$route" --network "$network" --destination-range "$address/32" \
	--next-hop-instance "$4" --next-hop-instance-zone "$zone"
