package consensus

import (
	"context"
	"flag"
	"io"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

var fullJoin = flag.Bool("full-join", false, "join a member under 5,000 changes a second, with the default size of the log")

// changeBytes is the typical size of one metadata change in the log.
const changeBytes = 350

// slowCheckpoints is a transport on which a checkpoint takes 15 minutes.
type slowCheckpoints struct {
	Transport
	begun *atomic.Int32
}

func (s slowCheckpoints) SendCheckpoint(ctx context.Context, to uint64, r io.Reader) error {
	s.begun.Add(1)
	select {
	case <-time.After(15 * time.Minute): // of the fake clock
		return s.Transport.SendCheckpoint(ctx, to, r)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// joining is a leader under a steady load, and a new member that needs a checkpoint.
type joining struct {
	*group
	leader      *Node
	threshold   int64
	rate        int // changes a second
	checkpoints atomic.Int32
	peakLog     int64
	peakTail    int64
}

// newJoining scales the rate and the size of the log down by the same factor.
func newJoining(t *testing.T, scale int) *joining {
	j := &joining{threshold: 64 << 20 / int64(scale), rate: 5000 / scale}
	j.group = newGroup(t, 1, func(c *Config) {
		c.TickInterval, c.SnapshotThresholdBytes, c.SegmentBytes = 250*time.Millisecond, j.threshold, j.threshold/4
		c.Transport = slowCheckpoints{c.Transport, &j.checkpoints}
		c.Machine.(*machine).keep = false
	})
	j.leader = j.nodes[j.group.leader()]
	j.load(2*time.Minute, func() bool { return false }) // the start of the log is compacted
	j.start(2, nil)
	ok(t, j.leader.AddLearner(within(t), testMember(2)))
	return j
}

// load proposes changes for d or until done returns true, which it then reports.
func (j *joining) load(d time.Duration, done func() bool) bool {
	const entriesMax = 100 // a second; changes beyond that share entries
	entries := min(j.rate, entriesMax)
	data := make([]byte, j.rate/entries*changeBytes)
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for range d / time.Second {
		for range entries {
			term, index, _ := j.leader.NextIndex()
			ok(j.t, j.leader.Propose(term, index, data))
		}
		<-tick.C
		synctest.Wait()
		j.peakLog = max(j.peakLog, j.leader.logSize.Load())
		for _, n := range j.nodes {
			first, _ := n.storage.tail.FirstIndex()
			last, _ := n.storage.tail.LastIndex()
			tail, _ := n.storage.tail.Entries(first, last+1, math.MaxUint64) // an error means that it is empty
			j.peakTail = max(j.peakTail, entriesSize(tail))
		}
		if done() {
			return true
		}
	}
	return false
}

func (j *joining) caughtUp() bool { return j.nodes[2].applied.Load() >= j.leader.applied.Load() }

func (j *joining) logIsShort() bool { return j.leader.logSize.Load() <= 2*j.threshold }

func TestAMemberJoinsUnderLoadWithOneSlowCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		scale := 500
		if *fullJoin {
			scale = 1
		}
		j := newJoining(t, scale)
		if !j.load(16*time.Minute, j.caughtUp) || j.checkpoints.Load() != 1 {
			t.Fatalf("the member has applied %d of %d entries after %d checkpoints", j.nodes[2].applied.Load(), j.leader.applied.Load(), j.checkpoints.Load())
		}
		t.Logf("%d changes a second: at most %d KiB of log on disk, and %d KiB in memory", j.rate, j.peakLog>>10, j.peakTail>>10)
		if j.peakTail > j.threshold/2 || j.peakLog < 20*j.threshold {
			t.Errorf("with a threshold of %d bytes, the log had %d on disk and %d in memory", j.threshold, j.peakLog, j.peakTail)
		}
		ok(t, j.leader.Promote(within(t), 2))
		eventually(t, "the log is cut without further changes", j.logIsShort)
	})
}

func TestTheLogKeptForAMemberLeavesHalfOfTheFreeSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newJoining(t, 500)
		capacity := 16 * j.threshold
		j.disks[1].SetCapacity(uint64(capacity))
		j.load(14*time.Minute, func() bool { return false })
		ok(t, j.leader.Err())
		if j.peakLog < 6*j.threshold || j.peakLog > capacity/2+j.threshold {
			t.Errorf("the log grew to %d bytes on a disk of %d", j.peakLog, capacity)
		}
	})
}

func TestTheLogIsNotKeptForeverForAMemberThatFailsAfterItsCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newJoining(t, 500)
		j.load(time.Minute, func() bool { return false })
		j.net.mu.Lock()
		j.net.cut[[2]uint64{2, 1}] = true // it receives the checkpoint, but is not heard again
		j.net.mu.Unlock()
		j.load(15*time.Minute, func() bool { return false })
		if j.logIsShort() {
			t.Error("the log was cut as soon as the checkpoint had arrived")
		}
		if !j.load(retainIdle, j.logIsShort) {
			t.Errorf("the log still has %d bytes", j.leader.logSize.Load())
		}
	})
}

func TestDamageInTheKeptLogCostsOnlyAnotherCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newJoining(t, 500)
		j.load(10*time.Minute, func() bool { return false })
		damageMiddleSegment(t, j.disks[1])
		if !j.load(22*time.Minute, j.caughtUp) || j.checkpoints.Load() != 2 {
			t.Errorf("the member has applied %d of %d entries after %d checkpoints", j.nodes[2].applied.Load(), j.leader.applied.Load(), j.checkpoints.Load())
		}
	})
}

func damageMiddleSegment(t *testing.T, disk *vfs.Mem) {
	names, err := disk.List("/raft/log")
	ok(t, err)
	ok(t, disk.Overwrite("/raft/log/"+names[len(names)/2], make([]byte, 4096), 8192))
}
