package wire

// Kinds of the messages about the time of day, since 0.7.0.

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
