// Package alert tells people what is wrong with a cluster, by mail, webhook or program.
//
// The node of the master that leads looks at the problems, groups them into alerts by their cause
// (cause.go) and decides what is to be said to whom (decide.go). It stores that with the masters
// before anything is sent (store.go), so the next leader forgets nothing. Another node carries each
// message and remembers it (courier.go), so the next leader repeats nothing. That no leader answers is
// decided by the same rules on every node, which keeps the receivers in a file for it (alone.go).
//
// No decision depends on the time of day: a state has a clock of its own, which whoever decides
// moves on by the time that it has seen pass.
package alert
