package chunkserver

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/localread"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// onFiles starts nodes whose disks are directories, so that others can read their files.
// These tests cannot run in a bubble: the reader shares memory with the server, and checks the
// lease against the kernel's clock.
func onFiles(t *testing.T, n int, tune func(*node)) *testbed {
	t.Helper()
	dir, env := t.TempDir(), simulated()
	env.clk = clock.Real
	return newTestbedIn(t, env, n, func(nd *node) {
		nd.shown, nd.dir = vfs.OS, dir+"/"+nd.name+"/"
		tune(nd)
	})
}

// guest reads the first chunk of layer 5 beside the primary of group 1.
type guest struct {
	page *localread.Reader
	file *chunkstore.Reader
	p    localread.Permit
}

func (c *testbed) visit(t *testing.T, gen ashlar.Generation) (*guest, error) {
	t.Helper()
	g := c.groupNow(1)
	a := c.address(&g, 5, 0)
	a.Gen = gen
	r := new(wire.DirectFiles)
	if err := c.client.Call(t.Context(), g.Members[g.Primary()].Addr, &wire.ReadDirect{Address: a}, r); err != nil {
		return nil, err
	}
	if r.Process == 0 || r.File == 0 {
		return nil, errors.New("there is no file")
	}
	x := &guest{p: localread.Permit{Slot: r.Slot, Files: r.Files, Fences: r.Fences}}
	var err error
	if x.page, err = localread.OpenReader(r.Process, r.Page, r.Token); err != nil {
		return nil, err
	}
	t.Cleanup(x.page.Leave)
	x.file, err = chunkstore.OpenBeside(localread.Name(r.Process, r.File), r)
	if err == nil {
		t.Cleanup(func() { x.file.Close() })
	}
	return x, err
}

// read returns the first block, nil if it may not be read.
func (x *guest) read() []byte {
	p := make([]byte, 4096)
	n := x.page.Begin(&x.p)
	if n == 0 || x.file.Read(n, p, 0, true) < len(p) || !x.page.Holds(&x.p, n, clock.Real.Now()) {
		return nil
	}
	return p
}

func (x *guest) wants(t *testing.T, want []byte) {
	t.Helper()
	got := x.read()
	if got == nil {
		t.Fatal("the direct read was refused")
	}
	if !bytes.Equal(got, want) {
		t.Fatalf("wrong data: read %.8q of %d bytes, want %.8q", got, len(got), want)
	}
}

func TestWhoReadsBesideThePrimaryReadsWhatItWouldAnswer(t *testing.T) {
	t.Parallel()
	var out relay
	c := onFiles(t, 2, func(n *node) {
		if n.name == "n1" {
			n.out = &out
		}
	})
	c.makeGroup(1, 0, 1)
	c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
	x, err := c.visit(t, 1)
	if err != nil {
		t.Fatal(err)
	}
	x.wants(t, pattern(4096, 1))
	c.mustWrite(1, 5, 0, 0, pattern(4096, 2))
	x.wants(t, pattern(4096, 2))

	// It is on the primary's disk, and not on the other: nobody is told of it. I-5
	out.hold()
	done := make(chan error, 1)
	go func() { done <- c.write(1, 5, 0, 0, pattern(4096, 3)) }()
	c.eventually("the write is on its way", func() bool { return out.bytes() > 4096 })
	if got := x.read(); got != nil {
		t.Errorf("read %.8q while a member has not answered", got)
	}
	out.release()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	c.eventually("it is read", func() bool { return x.read() != nil })
	x.wants(t, pattern(4096, 3))

	c.cutBy(0, &wire.Cut{Group: 1, Layer: 5, Gen: 2, Truncate: true, Term: 1}) // I-10
	if got := x.read(); got != nil {
		t.Errorf("read %.8q of a generation that is over", got)
	}
	if _, err := c.visit(t, 1); err == nil {
		t.Error("a generation that is over was given anew")
	}
}

func TestAWriteRevokesADirectReadOfALowerLayer(t *testing.T) {
	t.Parallel()
	c := onFiles(t, 1, func(*node) {})
	c.makeGroup(1, 0)
	c.mustWrite(1, 4, 0, 0, pattern(4096, 1))
	c.freeze(4, 5)
	x, err := c.visit(t, 1)
	if err != nil {
		t.Fatal(err)
	}
	x.wants(t, pattern(4096, 1))
	c.mustWrite(1, 5, 0, 0, pattern(4096, 2))
	if x.read() != nil {
		t.Error("a direct read has returned overwritten data")
	}
	if c.nodes[0].cs.disks[0].store.Beside(chunkstore.Key{Group: 1, Layer: 5}, new(wire.DirectFiles)) {
		t.Error("one file is offered for a chunk that is in two layers")
	}
}

func TestNothingIsReadBesideAPrimaryThatMayNotAnswer(t *testing.T) {
	t.Parallel()
	for _, what := range []string{"the session is fenced", "the lease is over", "there is another epoch", "the disk is lost", "the node has stopped"} {
		c := onFiles(t, 2, func(*node) {})
		c.makeGroup(1, 0, 1)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
		x, err := c.visit(t, 1)
		if err != nil {
			t.Fatal(err)
		}
		x.wants(t, pattern(4096, 1))
		switch what {
		case "the session is fenced": // I-7
			c.fence(c.sid)
			if x.read() != nil {
				t.Errorf("read although %s", what)
			}
			continue
		case "the lease is over": // I-6
			c.leader.mu.Lock()
			c.leader.deaf["n1"] = true
			c.leader.mu.Unlock()
		case "there is another epoch": // I-4
			c.change(1, func(g *ashlar.Group) { g.Epoch++ })
		case "the disk is lost":
			c.nodes[0].cs.disks[0].store.GiveUp(errors.New("test"))
		case "the node has stopped":
			c.nodes[0].stop()
			if x.read() != nil {
				t.Errorf("read although %s", what)
			}
			continue
		}
		c.eventually(what, func() bool { return x.read() == nil })
		if what == "the disk is lost" {
			c.nodes[0].kill() // in order it would not end
		}
	}
}

func openFile(name string, m *wire.DirectFiles) (object.ChunkFile, error) {
	return chunkstore.OpenBeside(name, m)
}

// A file that is asked for while something is done to it may be another by the end of that, and a
// primary that has yielded does not know what the next one writes.
func TestWhatWasGivenDuringAChangeIsGivenAnew(t *testing.T) {
	t.Parallel()
	c := onFiles(t, 1, func(*node) {})
	c.makeGroup(1, 0)
	c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
	replica, e := c.nodes[0].cs.incarnation.Load().primary(1), c.groupNow(1).Epoch
	if err := replica.enter(e); err != nil {
		t.Fatal(err)
	}
	x, err := c.visit(t, 1)
	if err != nil {
		t.Fatal(err)
	}
	replica.exit()
	if x.read() != nil {
		t.Error("read by what was given before the change ended")
	}
	if x, err = c.visit(t, 1); err != nil {
		t.Fatal(err)
	}
	x.wants(t, pattern(4096, 1))
	replica.step(nil, func(g *replication.Group) { err = g.Yield(e) })
	if err != nil || x.read() != nil {
		t.Errorf("read beside a primary that has yielded (%v)", err)
	}
}

// Who reads while another writes is told what was acknowledged before, or what is being written.
func TestAnObjectStoreReadsBesideThePrimary(t *testing.T) {
	t.Parallel()
	var out relay
	c := onFiles(t, 1, func(*node) {})
	c.makeGroup(1, 0)
	writer, reader := object.New(masters{c, 51}, c.newClientThrough(51, nil), object.Options{}), object.New(masters{c, 52}, c.newClientThrough(52, &out), object.Options{OpenFile: openFile})
	defer writer.Close()
	defer reader.Close()
	ref := &object.Ref{Object: wire.Object{Layer: 5, Gen: 1, Layout: ashlar.Layout{
		ChunkSize: testChunk, Segments: []ashlar.Segment{{StripeUnit: testChunk, Groups: []ashlar.PGID{1}}},
	}}}
	block := make([]byte, 4096)
	write := func(k uint64) error {
		binary.LittleEndian.PutUint64(block, k)
		return writer.WriteAt(t.Context(), ref, block, 4096, 0)
	}
	p := make([]byte, 8192)
	read := func(ctx context.Context) (uint64, error) {
		clear(p)
		err := reader.ReadAt(ctx, ref, p, 100)
		return binary.LittleEndian.Uint64(p[4096-100:]), err
	}
	// The primary is asked about holes, so there is none around the block.
	if err := errors.Join(writer.WriteAt(t.Context(), ref, make([]byte, 3*4096), 0, 0), write(1)); err != nil {
		t.Fatal(err)
	}
	c.eventually("the primary is not asked", func() bool {
		for range 4 {
			if _, err := read(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		out.hold()
		defer out.release()
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		k, err := read(ctx)
		return err == nil && k == 1
	})
	var acked atomic.Uint64
	done := make(chan error, 1)
	go func() {
		for k := uint64(2); k < 2000; k++ {
			if err := write(k); err != nil {
				done <- err
				return
			}
			acked.Store(k)
		}
		done <- nil
	}()
	for last := uint64(0); ; {
		least := max(acked.Load(), last)
		k, err := read(t.Context())
		if err != nil || k < least {
			t.Fatalf("wrong data: read %d, %d was there before: %v", k, least, err)
		}
		last = k
		select {
		case err := <-done:
			if err != nil {
				t.Fatal(err)
			}
			return
		default:
			runtime.Gosched() // a direct read never blocks, and would starve the writer
		}
	}
}

// I-15
func TestADirectReaderLosesAFileThatWasDeletedAndRecreated(t *testing.T) {
	t.Parallel()
	c := onFiles(t, 2, func(*node) {})
	c.makeGroup(1, 0, 1)
	c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
	n := c.nodes[0]
	queue := &n.cs.incarnation.Load().primary(1).repairs
	c.eventually("the background repair is busy with other chunks", func() bool {
		queue.mu.Lock()
		defer queue.mu.Unlock()
		idle := !queue.running
		queue.running = true
		return idle
	})
	x, err := c.visit(t, 1)
	if err != nil {
		t.Fatal(err)
	}
	if err := vfs.OS.Remove(n.dir + "disk/chunks/00000001/00/0000000000000005.00000000"); err != nil {
		t.Fatal(err)
	}
	c.eventually("the file is closed", func() bool {
		n.evict(t)
		_, _, err := n.cs.disks[0].store.Sums(chunkstore.Key{Group: 1, Layer: 5})
		return chunkstore.FileGone(err)
	})
	c.mustWrite(1, 5, 0, 0, pattern(4096, 2))
	if got := x.read(); got != nil {
		t.Errorf("read %.8q from the deleted file", got)
	}
}
