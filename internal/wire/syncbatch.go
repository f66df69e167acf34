package wire

// SyncBatchMax is the most syncs in one message.
const SyncBatchMax = 128

// SyncBatch is Sync for several groups whose primaries are on one node. Address.Group and
// Address.Epoch are not used. Answer: SyncBatchReply.
//
//wire:message 1530
type SyncBatch struct {
	Address
	Groups []GroupEpoch `wire:"SyncBatchMax"`
}

// ReplicaSyncBatch is ReplicaSync for several replicas on one node. Answer: SyncBatchReply.
//
//wire:message 1531
type ReplicaSyncBatch struct {
	Syncs []ReplicaSync `wire:"SyncBatchMax"`
}

// SyncBatchReply says which syncs of a batch have succeeded, in the order of the request.
// The sender repeats each of the others separately, and then learns its error.
//
//wire:message 1532
type SyncBatchReply struct {
	Synced []bool `wire:"SyncBatchMax"`
}
