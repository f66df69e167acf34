package sim

import (
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/model/history"
)

// What a dead client had buffered shows before anybody else has used the file, or never.
func TestWhatWasBufferedIsLostForGood(t *testing.T) {
	const dead, other = 3, 5
	write := func(call, ret int64, process int, v uint64) history.Op {
		o := history.Op{Kind: history.BlockWrite, Key: "f/0", Process: process, Call: call, Return: ret, Value: v}
		if ret == history.Never {
			o.GaveUp = 10
		}
		return o
	}
	read := func(call int64, key string, v uint64) history.Op {
		return history.Op{Kind: history.BlockRead, Key: key, Process: other, Call: call, Return: call + 1, Value: v}
	}
	lost := write(3, history.Never, dead, 8)
	for _, c := range []struct {
		name string
		ok   bool
		ops  []history.Op
	}{
		{"it is lost", true, []history.Op{write(1, 2, dead, 7), lost, read(12, "f/0", 7), read(14, "f/0", 7)}},
		{"it is there", true, []history.Op{write(1, 2, dead, 7), lost, read(12, "f/0", 8), read(14, "f/0", 8)}},
		{"it comes late", false, []history.Op{write(1, 2, dead, 7), lost, read(12, "f/0", 7), read(14, "f/0", 7), read(16, "f/0", 8)}},
		{"it comes after another block was read", false, []history.Op{write(1, 2, dead, 7), lost, read(12, "f/1", 0), read(14, "f/0", 7), read(16, "f/0", 8)}},
		{"it comes after another file was read", true, []history.Op{write(1, 2, dead, 7), lost, read(8, "f/0", 7), read(12, "g/0", 0), read(14, "f/0", 8)}},
		{"what was answered is lost", false, []history.Op{write(1, 2, dead, 7), lost, read(12, "f/0", 0)}},
	} {
		x := &Cluster{deaths: []death{{process: dead, at: 10}}}
		if err := history.Check(x.boundBuffered(c.ops), time.Minute, ""); (err == nil) != c.ok {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

func TestOnlyAMountsOwnBufferMayShowAWriteThatIsLost(t *testing.T) {
	const writer, other = 3, 5
	read := func(process int, call int64, v uint64) history.Op {
		return history.Op{Kind: history.BlockRead, Key: "f/0", Client: process, Process: process, Call: call, Return: call + 1, Value: v}
	}
	for _, c := range []struct {
		name         string
		reader       int
		buffered, ok bool
		returned     int64
	}{
		{"its buffer", writer, true, true, history.Never},
		{"its buffer, before the write is sent again", writer, true, true, 20},
		{"the chunkservers", writer, false, false, history.Never},
		{"another mount", other, true, false, history.Never},
		{"a write that counts", writer, true, false, 2},
	} {
		x, seen := &Cluster{}, read(c.reader, 4, 8)
		if c.buffered {
			x.bufferedReads = []history.Op{seen}
		}
		write := history.Op{Kind: history.BlockWrite, Key: "f/0", Process: writer, Call: 1, Return: c.returned, Value: 8}
		ops := x.withoutUnconfirmedReads([]history.Op{write, seen, read(other, 10, 0)})
		if err := history.Check(ops, time.Minute, ""); (err == nil) != c.ok {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}
