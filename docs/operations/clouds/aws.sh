#!/bin/sh
# Makes a floating address of IPv4 a secondary private address of this EC2 instance. All gateways
# are in one subnet, and may call ec2:DescribeNetworkInterfaces and ec2:AssignPrivateIpAddresses.
# For /etc/ashlar/address.d, called with: take|taken|release ADDRESS/LENGTH INTERFACE GATEWAY
set -eu
[ "$1" = take ] || exit 0 # at release it may be another's already
address=${2%/*}
read -r mac <"/sys/class/net/$3/address"
eni=$(aws ec2 describe-network-interfaces --filters "Name=mac-address,Values=$mac" \
	--query 'NetworkInterfaces[0].NetworkInterfaceId' --output text)
aws ec2 assign-private-ip-addresses --network-interface-id "$eni" --private-ip-addresses "$address" --allow-reassignment
