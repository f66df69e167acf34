// Package initiator runs the conformance suite of libiscsi, whole, against a cluster
// of real processes: each logical unit by two paths, at two gateways, while a third is
// killed now and then, in the middle of what is about several paths. What is about
// reservations and locked media runs once more, as two initiators at one portal.
package initiator
