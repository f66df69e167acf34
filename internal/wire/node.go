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

// ReportReads tells a chunkserver what a client has read from its files by itself (ReadDirect)
// since the last report, so that it is counted. It has no answer.
//
//wire:message 364
type ReportReads struct {
	Reads uint32
	Bytes uint64
	Took  int64 // nanoseconds, of all together
}

// alertMax is the most bytes of a message with its receiver.
const alertMax = 512 << 10

// DeliverAlert has a node bring a message to a receiver, unless it has done so under that ID. It
// goes on if the caller is lost. Without JSON it only asks. Answer: AlertDelivery.
//
//wire:message 370
type DeliverAlert struct {
	ID   string `wire:"nameMax"`
	JSON []byte `wire:"alertMax"` // receiver and message, as internal/monitor/alert has them
}

// AlertDelivery is what a node has done with a message.
//
//wire:message 371
type AlertDelivery struct {
	UnderWay bool
	Done     bool
	Problem  string `wire:"textMax"` // why it is not done, or whom it did not reach though it is
}

// Kinds of the messages about the time of day.

// GetClock asks any master for the time of day. As the body of an Operation, it asks the leader.
// Answer: ClockReply.
//
//wire:message 590
type GetClock struct{}

// ClockReply has times of day, in nanoseconds since 1970.
//
//wire:message 591
type ClockReply struct {
	Cluster int64 // the time on which most masters agree
	Own     int64 // the master's own clock; 0 in the reply to an Operation
}

// MakeConsoleLink asks a node for a link that signs in to its console once. Answer: ConsoleLink.
//
//wire:message 380
type MakeConsoleLink struct {
	Name string `wire:"textMax"` // of whom it is for, by the caller's word
	Role string `wire:"textMax"`
}

// ConsoleLink is such a link.
//
//wire:message 381
type ConsoleLink struct {
	URL string `wire:"textMax"`
}

// GetRack asks a master for its rack. The leader learns the racks of
// chunkservers from Register. Answer: RackReply.
//
//wire:message 153
type GetRack struct{}

// RackReply has the rack from a master's configuration, "" if it has none.
//
//wire:message 154
type RackReply struct {
	Rack string `wire:"labelTextMax"`
}
