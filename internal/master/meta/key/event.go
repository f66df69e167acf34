package key

import "encoding/binary"

// Events is the record of the event log as a whole.
func Events() []byte { return make0(KindEvents, 0) }

// Event is an event's record.
func Event(number uint64) []byte { return binary.BigEndian.AppendUint64(make0(KindEvent, 8), number) }

// Source is the record of what the events of one source take.
func Source(id uint64) []byte { return binary.BigEndian.AppendUint64(make0(KindSource, 8), id) }

// SourceEvent marks an event as one of a source.
func SourceEvent(id, number uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(make0(KindSourceEvent, 16), id), number)
}

// Condition is what the event log has last said of something.
func Condition(name string) []byte { return append(make0(KindCondition, len(name)), name...) }

// ConditionRange returns the bounds of the conditions whose names begin with prefix.
func ConditionRange(prefix string) (lo, hi []byte) {
	lo = Condition(prefix)
	return lo, after(lo)
}
