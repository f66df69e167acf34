package master

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// discard is an operation that would shorten a file of 100 bytes. The test delivers its attempts.
type discard struct {
	*cluster
	client *holder
	writer *masterconn.Conn
	file   *wire.Entry
	op     wire.Operation
}

var allDiscards = []string{"empty", "O_TRUNC", "cut", "Clone", "CloneInto"}

func testDiscards(t *testing.T, kinds []string, test func(*testing.T, *discard)) {
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3, nil)
				c.startAll()
				c.fakeServer("s1", 1, 1)
				d := &discard{cluster: c, client: c.holder("client"), writer: c.dial("writer")}
				dir := c.makeVolume(d.writer)
				d.file = c.makeFile(d.writer, dir, "source")
				d.write(10)
				source := d.file.Attr.Inode
				d.file = c.makeFile(d.writer, dir, "f")
				d.write(100)
				ino := d.file.Attr.Inode
				c.do(d.writer, &wire.Release{Inodes: []ashlar.Inode{ino}}, nil)
				d.op = wire.Operation{Session: d.client.Session(), Generation: 1, Seq: 20, Lowest: 20, Cred: root}
				d.op.If = &wire.Precondition{Inode: ino, Version: d.file.Attr.Version}
				d.op.Body = map[string]wire.Message{
					"empty":     &wire.SetAttr{Inode: ino, Valid: wire.SetSize},
					"O_TRUNC":   &wire.Open{Inode: ino, Write: true, Truncate: true},
					"cut":       &wire.SetAttr{Inode: ino, Valid: wire.SetSize, Size: 10},
					"Clone":     &wire.Clone{Source: source, Parent: dir, Name: "f", Replace: true},
					"CloneInto": &wire.CloneInto{Source: source, Target: ino},
				}[kind]
				test(t, d)
			})
		})
	}
}

func (d *discard) lead() *leaderCore { return d.leader().master.core.Load() }

func (d *discard) write(size uint64) {
	d.do(d.writer, &wire.Commit{Inode: d.file.Attr.Inode, Layer: d.file.Object.Layer, Gen: d.file.Object.Gen, Size: size}, d.file)
}

func (d *discard) size() uint64 {
	d.do(d.writer, &wire.GetAttr{Inode: d.file.Attr.Inode}, d.file)
	return d.file.Attr.Size
}

func (d *discard) deliver() error {
	_, err := d.lead().evaluated(d.ctx(), new(d.op))
	return err
}

// refused delivers an attempt, and returns the version that the refusal reports.
func (d *discard) refused() *wire.Precondition {
	d.t.Helper()
	err := d.deliver()
	current, ok := wire.AsPreconditionFailed(err)
	if !ok {
		d.t.Fatalf("the outdated attempt returned %v", err)
	}
	return &current
}

func (d *discard) wantSize(want uint64) {
	d.t.Helper()
	if got := d.size(); got != want {
		d.t.Errorf("the file has %d bytes, want %d", got, want)
	}
}

func (d *discard) needCut() *meta.NeedLayerChange {
	_, err := d.lead().do(d.ctx(), d.lead().request(&d.op))
	need := meta.AsNeedLayerChange(err)
	if need == nil {
		d.t.Fatalf("the operation needs no cut: %v", err)
	}
	need.Op = &d.op
	return need
}

// I-7
func TestAnAbandonedTruncationDoesNotRemoveAnotherClientsWrites(t *testing.T) {
	testDiscards(t, allDiscards, func(t *testing.T, d *discard) {
		d.write(200)
		d.refused() // without leases
		d.op.Leases = true
		d.client.ask(wire.LeaseShared, &wire.GetAttr{Inode: d.file.Attr.Inode}) // a second delayed request
		d.refused()
		d.kill(d.lead().m.cfg.Name)
		d.wantSize(200)
		d.op.Generation = 100 // so that only the precondition excludes it
		d.refused()
		d.wantSize(200)
	})
}

// I-7: older clients send no precondition.
func TestAnAbandonedTruncationIsRefusedAfterTheReturnOfALease(t *testing.T) {
	testDiscards(t, allDiscards, func(t *testing.T, d *discard) {
		if _, err := d.lead().returnLeases(&wire.Operation{Session: d.op.Session, Generation: 1, Lowest: 21, Body: &wire.ReturnLeases{}}); err != nil {
			t.Fatal(err)
		}
		d.op.If = nil
		if err := d.deliver(); !errors.Is(err, ashlar.OutcomeUnknown) {
			t.Errorf("the abandoned operation returned %v", err)
		}
		d.wantSize(100)
		d.op.Seq = 21
		if err := d.deliver(); err != nil || d.size() > 10 {
			t.Errorf("the next operation returned %v, and left %d bytes", err, d.size())
		}
	})
}

// I-7
func TestACutDoesNotBeginAfterAnotherClientsWrite(t *testing.T) {
	testDiscards(t, []string{"cut"}, func(t *testing.T, d *discard) {
		need := d.needCut()
		d.write(200)
		d.lead().runLayerChange(need, &d.op)
		d.wantSize(200)
	})
}

// I-7
func TestACloneDoesNotReplaceWritesMadeDuringItsFreeze(t *testing.T) {
	for name, finish := range map[string]func(*discard, *meta.NeedLayerChange) error{
		"from memory": func(d *discard, need *meta.NeedLayerChange) error { return d.lead().finishLayerChange(need) },
		"from its record": func(d *discard, need *meta.NeedLayerChange) error {
			stored, err := leader.Query(d.lead(), func(tx meta.Tx) (*meta.NeedLayerChange, error) { return pendingLayerChange(tx, need.Layer) })
			if err != nil || stored.Op.If != nil {
				d.t.Fatalf("cannot read the record, or it has a precondition: %v", err)
			}
			d.lead().runLayerChange(stored, nil)
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			testDiscards(t, []string{"Clone", "CloneInto"}, func(t *testing.T, d *discard) {
				need := d.needCut()
				d.lead().layerChanges.join(need.Layer, func() {}) // the test drives the freeze
				d.change(func(tx meta.Tx, _ *meta.Env) error { return namespace.BeginLayerChange(tx, need) })
				d.write(200)
				if err := finish(d, need); err != nil {
					t.Fatal(err)
				}
				d.wantSize(200)
			})
		})
	}
}

func TestWritersCannotStarveATruncation(t *testing.T) {
	testDiscards(t, allDiscards, func(t *testing.T, d *discard) {
		d.write(200)
		d.op.If = d.refused()
		ino, start := d.file.Attr.Inode, time.Now()
		d.holder("reader").ask(wire.LeaseNone, &wire.GetAttr{Inode: ino})
		touching := d.begin(d.writer, &wire.SetAttr{Inode: ino, Valid: wire.SetMtimeNow}, &wire.Entry{})
		extending := d.begin(d.writer, &wire.SetAttr{Inode: ino, Valid: wire.SetSize, Size: 300}, &wire.Entry{})
		pending(t, "the change of the time", touching)
		pending(t, "the change of the size", extending)
		if err := d.deliver(); err != nil {
			t.Fatalf("the second attempt returned %v", err)
		}
		ended(t, "the change of the time", touching)
		ended(t, "the change of the size", extending)
		if time.Since(start) >= d.lead().m.cfg.Dead {
			t.Error("the reservation outlasted its operation")
		}
		if err := d.deliver(); err != nil { // I-3
			t.Errorf("a duplicate returned %v", err)
		}
		d.wantSize(300)
	})
}

// I-7
func TestTheReservationOfAnAbandonedTruncationEnds(t *testing.T) {
	testDiscards(t, []string{"cut"}, func(t *testing.T, d *discard) {
		d.write(200)
		d.op.If = d.refused()
		d.write(300) // waits for the timeout
		d.op.If = d.refused()
		d.wantSize(300)
		start := time.Now()
		d.op.Seq, d.op.Lowest = 21, 21
		if err := d.deliver(); err != nil || time.Since(start) >= d.lead().m.cfg.Dead/2 {
			t.Errorf("the client's next truncation returned %v after %v", err, time.Since(start))
		}
	})
}
