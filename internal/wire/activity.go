package wire

// GetActivity asks a node what it, its disks and its clients are doing. Answer: ActivityReply.
//
//wire:message 360
type GetActivity struct{}

// ActivityReply is JSON, for the reasons of a StatusReply.
//
//wire:message 361
type ActivityReply struct {
	JSON []byte `wire:"BodyMax-64"`
}

// GetHistory asks a node what it did in Count periods of Step seconds, of which the first
// begins From seconds after 1970. Answer: HistoryReply.
//
//wire:message 362
type GetHistory struct {
	From  int64
	Step  uint32
	Count uint32
}

// HistoryReply has a record of docs/internals/format/history.md for each period of which something is known.
//
//wire:message 363
type HistoryReply struct {
	Records []byte `wire:"BodyMax-64"`
}

// ReportReads tells a chunkserver what a client has read from its files by itself (ReadBeside)
// since the last report, so that it is counted. It has no answer.
//
//wire:message 364
type ReportReads struct {
	Reads uint32
	Bytes uint64
	Took  int64 // nanoseconds, of all together
}
