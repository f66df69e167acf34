// Package sim runs whole clusters in one process under one seed: masters,
// chunkservers, gateways and clients from the real packages, and initiators, over
// a network and disks that fail, in virtual time. The same seed and commit give the
// same run, event for event.
//
//	scripts/sim.sh -seed 7            one run
//	scripts/sim.sh -from 1 -runs 100  seeds 1 to 100
//
// # How it is made to repeat
//
// Nothing of the product is rewritten as an event loop, and none of it knows
// that it is simulated. Its goroutines run in a bubble of testing/synctest on
// one processor, on a Go runtime in which every choice follows the seed; the
// overlay that makes it so is test/sim/runtime. docs/internals/testing.md says more, and
// docs/internals/decisions/0004 why.
//
// # What a seed draws
//
// Each seed draws a random subset of all features and all kinds of fault (swarm testing,
// swarm.go), and may shrink the product's tables and timeouts (package limits).
//
// # What fails
//
// A schedule is a list of faults with times (Schedule). Processes are killed
// (their goroutines never run again, the kernel closes their sockets), paused
// and woken; machines lose power (what was not synced is forgotten, sector by
// sector); links are cut one way or both, slowed, or lose, repeat and reorder
// consensus packets; connections are reset; disks err, stall, fill up and flip
// bits, and what a sync failed to write is not written by the next; clocks of the
// day jump, and lease clocks run at different rates. Machines stop cleanly, in turn or
// all together. Stored data is damaged, removed or rolled back (damage.go).
//
// # Hard disks
//
// Some seeds give the chunkservers modelled hard disks (package harddisk). Scenarios (scenario.go)
// measure long jobs on such disks, without random faults.
//
// # What is checked
//
// Every answer that a client got, by package history, what clones of files have
// included: each block is as it was at some time of the cloning, and stays so; that
// no lock is granted which somebody is sure to hold in a mode that excludes it; what was
// acknowledged is there at the end; all redundancy is back; members are equal;
// the cluster stops in order and leaves no goroutine. What initiators read, write and
// compare and write through several gateways is part of the history (I-9), and nobody
// writes to a logical unit while another is sure to have it reserved. Clients of NFS share
// histories and locks with all others, while their addresses move (package nfswork). S3 clients share
// keys with mounts (package s3work).
//
// One oracle knows every file, image and snapshot (oracle.go). A snapshot never changes. At the
// end each replica alone has the right data, and no healthy disk is drained. Only blocks whose
// last copy the faults have destroyed may be unreadable (promises.go).
//
// exemptions.go lists the faults that are avoided and the checks that are relaxed.
//
// Lock order: Network.mu and Disk.mu are leaves. Nobody waits while holding
// one.
package sim
