// Package chunkserver serves the placement groups on a node's disks. It admits clients' reads, writes
// and syncs, replicates writes, resynchronizes returning replicas, and repairs damage. It knows nothing
// of files, images or layouts.
//
// Package replication is the state machine that orders a group's writes and epochs. This package performs
// its actions. Package chunkstore stores the chunks of one disk, package repair restores damaged blocks,
// and package scrub verifies all data.
//
// # Server and incarnations
//
// A Server owns the disks. An incarnation lasts for one registration with the masters, and owns the
// replicas. When its session expires, all its work ends before the next one registers, because its
// groups may have new members by then.
//
//	Server          server.go       starts and stops; handlers.go lists all requests
//	disk            disk.go         one data disk; see also adddisk.go and closedisk.go
//	diskList        disklist.go     the directories that have held a disk
//	watch           stall.go        detects a stalled disk
//	positionFile    position.go     the last known position of the masters' log
//	incarnation     incarnation.go  renews the lease, and watches the groups' configurations
//	healthReporter  health.go       reports stalled groups and unreadable blocks
//
// The disks also store the masters' metadata backups (backups.go) and log archive (logarchive.go).
//
// # Replicas
//
// A replica (replica.go) is one disk's membership in one group. Its mutex guards the state machine.
// The actions of a step run after the mutex is released, and report their results in another step.
// The types below share its range locks (rangelock.go) and these two views:
//
//	peer       peer.go       another member: requests and failure detection
//	inventory  inventory.go  the local chunks and layer records
//
// Clients' requests pass the checks in admission.go, or take a shortcut in fastpath.go:
//
//	clientRead     read.go        one read
//	clientWrite    write.go       one write; small ones use write_async.go
//	delivery       delivery.go    sends a write to a member, which applies it in member.go
//	layerSync      sync.go        one sync
//	syncBatcher    sync_batch.go  syncs of several groups
//	layerGate      layergate.go   refuses old generations and deleted layers
//	spaceGate      space.go       refuses writes to full disks
//	permits        permits.go     refuses writes to the layers of snapshots
//	localReads     localread.go   lets local clients read chunk files
//	commitNotices  commit.go      commits the last writes of an idle group
//
// The masters' commands (command.go) delete layers (delete.go) or change them:
//
//	truncation     truncate.go    truncates or freezes a layer
//	merger         merge.go       the state and the steps that all merges share
//	downwardMerge  merge_down.go  moves a layer into its parent
//	upwardMerge    merge_up.go    moves a layer into its child
//
// These types start an epoch:
//
//	renewal            renew.go          requests a new epoch after changes
//	epochRecorder      powerloss.go      makes the epoch durable
//	takeover           takeover.go       reconciles interrupted writes
//	recovery           recovery.go       verifies the marked extents after a power loss
//	postponedRecovery  recovery_full.go  serves reads and deletions meanwhile, if the disk is full
//
// These types restore redundancy:
//
//	resyncQueue   resync_queue.go   schedules resyncs
//	resync        resync.go         finds the chunks in which a member differs
//	layerSender   resync_layers.go  sends the layer records
//	chunkCopier   resync_copy.go    sends the data
//	chunkRemover  resync_remove.go  removes the member's extra chunks afterwards
//	resyncTarget  resync_target.go  the member's side
//	chunkRescue   rescue.go         restores chunks that the primary lacks
//	repairQueue   repair_queue.go   repairs known damage
//	scrubGroup    scrub_group.go    connects package scrub to a replica
//	replaced      replaced.go       deletes a replica that is no longer needed
//
// Package tier moves idle data into erasure-coded stripes (tier.go, tier_member.go), and package shardset
// stores their shards (shards.go).
//
// # Lock order
//
//	repairQueue.mu
//	    incarnation.mu
//	        replica.mu            also guards the replication.Group
//	            localReadSlots.mu
//	            slots.mu
//	                chunkstore's
//	resyncQueue.mu, Server.openMu, watch.mu   leaves
//
// None of these is held during a wait for a disk.
//
// # Stalled disks
//
// A disk operation cannot be canceled. If one takes too long, the disk is isolated (stall.go). It gets no
// new operations, its replicas are closed, and the masters are notified. The end of an incarnation does not
// wait for it. When its operations have ended, the disk is reopened as after kill -9, and joins the next
// incarnation.
//
// # Crashes
//
// The identities of the node and its disks survive a crash. So do each replica's epoch, generations, chunks
// and table of writes in flight. A restart is a new incarnation. The masters remove its disks from every
// in-sync set that has another member.
package chunkserver
