#!/bin/sh
# Assigns a floating IPv4 address to this EC2 instance as a secondary private address.
# All gateways must be in the same subnet, and need the permissions
# ec2:DescribeNetworkInterfaces and ec2:AssignPrivateIpAddresses.
# Install this hook in /etc/ashlar/address.d.
# Arguments: take|taken|release ADDRESS/LENGTH INTERFACE GATEWAY
set -eu
[ "$1" = take ] || exit 0 # on release, another gateway may already hold the address
address=${2%/*}
read -r mac <"/sys/class/net/$3/address"
eni=$(aws ec2 describe-network-interfaces --filters "Name=mac-address,Values=$mac" \
	--query 'NetworkInterfaces[0].NetworkInterfaceId' --output text)
aws ec2 assign-private-ip-addresses --network-interface-id "$eni" --private-ip-addresses "$address" --allow-reassignment
