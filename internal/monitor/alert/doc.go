// Package alert tells people what is wrong with a cluster, by mail, webhook or program.
//
// The node of the leading master reads the problems, groups them into alerts by their cause (cause.go), and decides
// which messages each receiver gets (decide.go). It stores that decision with the masters before it sends anything
// (store.go), so the next leader forgets nothing. Another node relays each message and remembers it (relay.go), so the
// next leader repeats nothing. Every node applies the same rules to decide that no leader responds, and keeps the
// receivers in a file for that case (alone.go).
//
// No decision depends on the time of day: a state has a clock of its own, which whoever decides
// moves on by the time that it has seen pass.
package alert
