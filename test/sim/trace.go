package sim

import (
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"io"
	"strconv"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

// Trace is a hash of all events with their times: packets, changes of disks with the written bytes,
// faults, and replies to clients. Two runs with the same hash are identical.
type Trace struct {
	start time.Time

	mu     sync.Mutex
	sum    uint64
	events int
	line   []byte    // of the last event
	out    io.Writer // every event as a line, nil for none
}

func newTrace(out io.Writer) *Trace { return &Trace{start: time.Now(), out: out} }

// Now is the time since the run began.
func (t *Trace) Now() time.Duration { return time.Since(t.start) }

// lineSize is the size of the buffer on the stack in which an event is formatted.
const lineSize = 256

// add notes an event.
func (t *Trace) add(format string, args ...any) {
	t.addLine(fmt.Appendf(make([]byte, 0, lineSize), format, args...))
}

// addPacket and addDiskChange note the most frequent events. They avoid package fmt, which is slow.
func (t *Trace) addPacket(from, to string, s *segment) {
	b := appendWords(make([]byte, 0, lineSize), "packet", from, to)
	b = append(strconv.AppendInt(b, int64(s.size), 10), ' ')
	b = append(strconv.AppendBool(b, s.fin), ' ')
	t.addLine(strconv.AppendBool(b, s.reset))
}

func (t *Trace) addDiskChange(host string, op errfs.Op) {
	b := appendWords(make([]byte, 0, lineSize), "disk", host, strconv.FormatUint(uint64(op.Kind), 16), op.Path)
	b = append(strconv.AppendInt(b, op.Off, 10), ' ')
	b = append(strconv.AppendInt(b, int64(op.Len), 10), ' ')
	t.addLine(strconv.AppendUint(b, uint64(crc32.ChecksumIEEE(op.Data)), 16))
}

// appendWords appends each word and a space.
func appendWords(b []byte, words ...string) []byte {
	for _, w := range words {
		b = append(append(b, w...), ' ')
	}
	return b
}

func (t *Trace) addLine(event []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.line = append(strconv.AppendInt(t.line[:0], int64(t.Now()), 10), ' ')
	t.line = append(append(t.line, event...), '\n')
	h := fnv.New64a()
	_, _ = h.Write(t.line) // a hash takes everything
	t.sum = t.sum*0x9E3779B97F4A7C15 + h.Sum64()
	t.events++
	if t.out != nil {
		_, _ = t.out.Write(t.line)
	}
}

// Sum returns the hash and the number of events.
func (t *Trace) Sum() (uint64, int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sum, t.events
}
