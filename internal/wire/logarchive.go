package wire

import "github.com/ashlarfs/ashlar"

// Messages of the log archive, since 0.12.0. docs/internals/protocol/backup.md describes their use.
const (
	kindAppendLog         Kind = 1150
	kindLogState          Kind = 1151
	kindListLogs          Kind = 1152
	kindLogList           Kind = 1153
	kindReadLog           Kind = 1154
	kindLogBatch          Kind = 1155
	kindTrimLogs          Kind = 1156
	kindExchangePositions Kind = 1157
	kindLeaderPositions   Kind = 1158
	kindGetContentEnd     Kind = 1159
	kindContentEnd        Kind = 1160
	kindReleaseCleanup    Kind = 1161
)

var (
	_ = register[AppendLog]()
	_ = register[LogState]()
	_ = register[ListLogs]()
	_ = register[LogList]()
	_ = register[ReadLog]()
	_ = register[LogBatch]()
	_ = register[TrimLogs]()
	_ = register[ExchangePositions]()
	_ = register[LeaderPositions]()
	_ = register[GetContentEnd]()
	_ = register[ContentEnd]()
	_ = register[ReleaseCleanup]()
)

// Limits of these messages.
const (
	LogRangesMax  = 256 // of one disk
	logEntriesMax = 1 << 18
)

// LogEntry is an entry of the masters' log. Data is empty if the entry changes no metadata.
type LogEntry struct {
	Term uint64
	Data []byte
}

// LogRange names the entries from First to Last.
type LogRange struct {
	History     ashlar.History
	First, Last uint64
}

// Contains reports whether the range has an entry.
func (r LogRange) Contains(h ashlar.History, index uint64) bool {
	return r.History == h && r.First <= index && index <= r.Last
}

// DiskLog describes the archive on one disk.
type DiskLog struct {
	UUID     UUID
	Required Position   // the newest LeaderPositions.Required that the disk has recorded
	Ranges   []LogRange // oldest first
}

// AppendLog durably adds entries to the archive on a disk. The disk ignores a batch that is empty, or
// whose first entry is not newer than its archive. Answer: LogState.
type AppendLog struct {
	Disk    UUID
	History ashlar.History
	Leader  Position // at or after the last entry
	Backup  uint64   // the log index of the newest backup
	Batch   LogBatch
}

// Kind implements Message.
func (*AppendLog) Kind() Kind { return kindAppendLog }

// Fields implements Message.
func (m *AppendLog) Fields(c *Codec) {
	Fixed(c, m.Disk[:])
	U32(c, &m.History)
	CodePosition(c, &m.Leader)
	U64(c, &m.Backup)
	m.Batch.Fields(c)
}

// LogState describes the archive on a disk after an AppendLog.
type LogState struct {
	First, Last uint64 // the newest range without a gap; both are 0 if there is none
	Bytes       uint64 // of all segments
	// Crowded reports that the entries since the newest backup take more than half of the size limit.
	Crowded bool
}

// Kind implements Message.
func (*LogState) Kind() Kind { return kindLogState }

// Fields implements Message.
func (m *LogState) Fields(c *Codec) {
	U64(c, &m.First)
	U64(c, &m.Last)
	U64(c, &m.Bytes)
	Bool(c, &m.Crowded)
}

// ListLogs asks a chunkserver for the archives on its working disks. Answer: LogList.
type ListLogs struct{}

// Kind implements Message.
func (*ListLogs) Kind() Kind { return kindListLogs }

// Fields implements Message.
func (*ListLogs) Fields(*Codec) {}

// LogList describes the archives of a chunkserver.
type LogList struct {
	Disks []DiskLog
}

// Kind implements Message.
func (*LogList) Kind() Kind { return kindLogList }

// Fields implements Message.
func (m *LogList) Fields(c *Codec) {
	List(c, &m.Disks, DisksMax, func(c *Codec, d *DiskLog) {
		Fixed(c, d.UUID[:])
		CodePosition(c, &d.Required)
		List(c, &d.Ranges, LogRangesMax, func(c *Codec, r *LogRange) {
			U32(c, &r.History)
			U64(c, &r.First)
			U64(c, &r.Last)
		})
	})
}

// ReadLog reads archived entries, beginning with the entry From. Answer: LogBatch.
type ReadLog struct {
	Disk    UUID
	History ashlar.History
	From    uint64
}

// Kind implements Message.
func (*ReadLog) Kind() Kind { return kindReadLog }

// Fields implements Message.
func (m *ReadLog) Fields(c *Codec) {
	Fixed(c, m.Disk[:])
	U32(c, &m.History)
	U64(c, &m.From)
}

// LogBatch is a sequence of committed entries of the masters' log.
type LogBatch struct {
	First uint64 // the index of the first entry
	// Time is a cluster time at which the log had no entry after the batch, or 0.
	Time    int64
	Entries []LogEntry
}

// Kind implements Message.
func (*LogBatch) Kind() Kind { return kindLogBatch }

// Fields implements Message.
func (m *LogBatch) Fields(c *Codec) {
	U64(c, &m.First)
	I64(c, &m.Time)
	List(c, &m.Entries, logEntriesMax, func(c *Codec, e *LogEntry) {
		U64(c, &e.Term)
		Blob(c, &e.Data, BodyMax)
	})
}

// Next returns the index after the last entry.
func (m *LogBatch) Next() uint64 { return m.First + uint64(len(m.Entries)) }

// TrimLogs lets a chunkserver remove the archived entries that the oldest backup contains, and those
// of earlier histories. Answer: Empty.
type TrimLogs struct {
	History ashlar.History
	Index   uint64
}

// Kind implements Message.
func (*TrimLogs) Kind() Kind { return kindTrimLogs }

// Fields implements Message.
func (m *TrimLogs) Fields(c *Codec) {
	U32(c, &m.History)
	U64(c, &m.Index)
}

// ExchangePositions is CheckPositions with a longer answer: LeaderPositions.
type ExchangePositions struct {
	DiskPositions
}

// Kind implements Message.
func (*ExchangePositions) Kind() Kind { return kindExchangePositions }

// LeaderPositions has the positions that a disk records.
type LeaderPositions struct {
	Current Position
	// Required includes the decision for every freeze, truncation, merge and deletion that the leader
	// has sent. It is zero before the first of its term.
	Required Position
	// Unarchived reports that the log archive is in use and lacks Required.
	Unarchived bool
}

// Kind implements Message.
func (*LeaderPositions) Kind() Kind { return kindLeaderPositions }

// Fields implements Message.
func (m *LeaderPositions) Fields(c *Codec) {
	CodePosition(c, &m.Current)
	CodePosition(c, &m.Required)
	Bool(c, &m.Unarchived)
}

// GetContentEnd asks where the last byte of a chunk is that is not zero. Answer: ContentEnd.
type GetContentEnd struct {
	Disk  UUID
	Group ashlar.PGID
	Chunk ChunkKey
}

// Kind implements Message.
func (*GetContentEnd) Kind() Kind { return kindGetContentEnd }

// Fields implements Message.
func (m *GetContentEnd) Fields(c *Codec) {
	Fixed(c, m.Disk[:])
	U32(c, &m.Group)
	U64(c, &m.Chunk.Layer)
	U32(c, &m.Chunk.Index)
}

// ContentEnd describes a chunk. Both fields are 0 if the chunk is unreadable.
type ContentEnd struct {
	End      uint32 // the offset after that byte
	Modified int64  // see ChunkSummary
}

// Kind implements Message.
func (*ContentEnd) Kind() Kind { return kindContentEnd }

// Fields implements Message.
func (m *ContentEnd) Fields(c *Codec) {
	U32(c, &m.End)
	I64(c, &m.Modified)
}

// ReleaseCleanup ends the hold that an inexact restore has put on deletions and merges. Answer: Empty.
type ReleaseCleanup struct{}

// Kind implements Message.
func (*ReleaseCleanup) Kind() Kind { return kindReleaseCleanup }

// Fields implements Message.
func (*ReleaseCleanup) Fields(*Codec) {}
