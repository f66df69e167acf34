package wire

import "github.com/ashlarfs/ashlar"

// Messages by which a reconciliation chooses among damaged replicas. They exist since 0.14.0.
const (
	kindListRebuiltGroups Kind = 1194
	kindRebuiltGroups     Kind = 1195
	kindGetContentEpoch   Kind = 1196
	kindContentEpoch      Kind = 1197
)

var (
	_ = register[ListRebuiltGroups]()
	_ = register[RebuiltGroups]()
	_ = register[GetContentEpoch]()
	_ = register[ContentEpoch]()
)

// ListRebuiltGroups asks a chunkserver which replicas of a disk may lack chunks after a rebuild of the
// catalog. Answer: RebuiltGroups.
type ListRebuiltGroups struct{ Disk UUID }

// Kind implements Message.
func (*ListRebuiltGroups) Kind() Kind { return kindListRebuiltGroups }

// Fields implements Message.
func (m *ListRebuiltGroups) Fields(c *Codec) { Fixed(c, m.Disk[:]) }

// RebuiltGroups lists the groups of these replicas.
type RebuiltGroups struct{ Groups []ashlar.PGID }

// Kind implements Message.
func (*RebuiltGroups) Kind() Kind { return kindRebuiltGroups }

// Fields implements Message.
func (m *RebuiltGroups) Fields(c *Codec) { List(c, &m.Groups, nodeGroups, U32[ashlar.PGID]) }

// GetContentEpoch asks when a chunk last changed. Answer: ContentEpoch.
type GetContentEpoch GetContentEnd

// Kind implements Message.
func (*GetContentEpoch) Kind() Kind { return kindGetContentEpoch }

// Fields implements Message.
func (m *GetContentEpoch) Fields(c *Codec) { (*GetContentEnd)(m).Fields(c) }

// ContentEpoch has the epoch that the disk's catalog records for the chunk's last change, or 0.
type ContentEpoch struct{ Epoch ashlar.Epoch }

// Kind implements Message.
func (*ContentEpoch) Kind() Kind { return kindContentEpoch }

// Fields implements Message.
func (m *ContentEpoch) Fields(c *Codec) { U64(c, &m.Epoch) }
