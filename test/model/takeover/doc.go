// Package takeover explores the takeover of package replica exhaustively, on a model of the disks.
//
// It starts from each state in which a few operations can leave the replicas. It then applies each fault, lets
// each replica take over, and repeats that from every point at which the takeover can be interrupted.
package takeover
