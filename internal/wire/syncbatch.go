package wire

const (
	kindSyncBatch        Kind = 1530
	kindReplicaSyncBatch Kind = 1531
	kindSyncBatchReply   Kind = 1532
)

var (
	_ = register[SyncBatch]()
	_ = register[ReplicaSyncBatch]()
	_ = register[SyncBatchReply]()
)

// SyncBatchMax is the most syncs in one message.
const SyncBatchMax = 128

// SyncBatch is Sync for several groups whose primaries are on one node. Address.Group and
// Address.Epoch are not used. Answer: SyncBatchReply.
type SyncBatch struct {
	Address
	Groups []GroupEpoch
}

// Kind implements Message.
func (*SyncBatch) Kind() Kind { return kindSyncBatch }

// Fields implements Message.
func (m *SyncBatch) Fields(c *Codec) {
	m.Address.fields(c)
	List(c, &m.Groups, SyncBatchMax, groupEpoch)
}

// ReplicaSyncBatch is ReplicaSync for several replicas on one node. Answer: SyncBatchReply.
type ReplicaSyncBatch struct {
	Syncs []ReplicaSync
}

// Kind implements Message.
func (*ReplicaSyncBatch) Kind() Kind { return kindReplicaSyncBatch }

// Fields implements Message.
func (m *ReplicaSyncBatch) Fields(c *Codec) {
	List(c, &m.Syncs, SyncBatchMax, func(c *Codec, s *ReplicaSync) { s.Fields(c) })
}

// SyncBatchReply says which syncs of a batch have succeeded, in the order of the request.
// The sender repeats each of the others separately, and then learns its error.
type SyncBatchReply struct {
	Synced []bool
}

// Kind implements Message.
func (*SyncBatchReply) Kind() Kind { return kindSyncBatchReply }

// Fields implements Message.
func (m *SyncBatchReply) Fields(c *Codec) { List(c, &m.Synced, SyncBatchMax, Bool) }
