// Package chunkserver serves the placement groups on a node's disks: it
// admits clients' reads, writes and syncs, replicates writes between members,
// brings returning members up to date, repairs damage, and keeps its
// registration, lease and watch with the masters.
//
// What is ordered when, and what a new primary does before it serves, is
// decided by package replication; this package carries it out. It knows
// nothing of files, images or layouts.
//
// # Incarnations
//
// An incarnation lasts for one registration and its
// session. When the masters no longer know the session, everything of the
// incarnation is ended, on disk too, before the next one registers, because its
// groups may have new members by then.
//
//	register --> serve (renew, watch, catch up) --> session lost --> end --+
//	    ^                                                                 |
//	    +-----------------------------------------------------------------+
//
// # Replicas
//
// A replica is one disk's membership in one group. Its mutex guards the state
// machine; the actions that come out of a step are carried out after the
// mutex was given up, in goroutines that report back by another step.
//
// # Background work
//
//	repair.Repairer, repairQueue  restore damaged blocks
//	recovery                      verifies the marked extents after a power loss
//	resync, resyncTarget          bring a replica up to date
//	replaced                      deletes a replica that is no longer needed
//	merger                        merges layers
//	package scrub                 verifies all data
//
// # Lock order
//
//	incarnation.mu
//	    replica.mu            also guards the replication.Group
//	        slots.mu
//	            chunkstore's
//	resyncQueue.mu, scrubber.mu, incarnation.progressMu, Server.openMu, watch.mu   leaves
//
// None of these is held while a disk is waited for.
//
// # Disks that stall
//
// An operation that neither fails nor ends can not be taken back. A disk that has
// left one unfinished for too long is cut off instead (stall.go): nothing new reaches
// it, its replicas are given up, the masters are told, and what waits for it is left
// behind, by the end of an incarnation, too. When all that was under way is over, the disk is
// opened anew, as after kill -9, and joins the next incarnation.
//
// # What survives a crash
//
// The identity of the node and of its disks; of each replica the epoch it
// recorded, generations, chunks, and the table of writes in flight
// (chunkstore). A restart is a new incarnation: the masters
// take its disks out of every in-sync set that has another member left.
package chunkserver
