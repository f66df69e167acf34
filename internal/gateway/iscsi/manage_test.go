package iscsi_test

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
	"github.com/ashlarfs/ashlar/internal/sys/rate"
)

const (
	abortTask = 1
	lunReset  = 5
)

// RFC 7143 §11.5.1: an aborted command has no response and no effect.
func TestAbortedCommandHasNoResponse(t *testing.T) {
	d := newDirectory(t)
	g := hold(d, "write")
	_, addr := serve(t, d, iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{})
	tag, err := c.Start(write(0, pattern(512, 1)))
	if err != nil {
		t.Fatal(err)
	}
	wait(t, g.arrived)
	if r, err := c.Manage(abortTask, lun1, tag); err != nil || r != 0 {
		t.Fatalf("abort: %d, %v", r, err)
	}
	if r, err := c.Manage(abortTask, lun1, tag); err != nil || r != 1 {
		t.Fatalf("abort of what is gone: %d, %v", r, err)
	}
	if r := do(t, c, read(0, 1)); r.Status != 0 || !bytes.Equal(r.In, make([]byte, 512)) {
		t.Fatalf("%+v", r)
	}
}

// RFC 7143 §4.2.3.3: data that was asked for of a command that is aborted still
// arrives, and then the function is answered.
func TestDataOfAnAbortedCommandArrives(t *testing.T) {
	for _, function := range []byte{abortTask, lunReset} {
		synctest.Test(t, func(t *testing.T) {
			p, stop := inMemory(t, newDirectory(t), iscsi.Options{})
			defer stop()
			c := p.dial()
			if err := c.Login(iscsitest.Options{Target: target}); err != nil {
				t.Fatal(err)
			}
			abortBeforeData(t, c, function)
			for range 2 { // unit attentions
				do(t, c, read(0, 1))
			}
			if r := do(t, c, read(0, 8)); r.Status != 0 || !bytes.Equal(r.In, make([]byte, 4096)) {
				t.Fatalf("status %d: an aborted write took effect", r.Status)
			}
		})
	}
}

// abortBeforeData has a write aborted before it sends its data.
func abortBeforeData(t *testing.T, c *iscsitest.Conn, function byte) {
	do(t, c, read(0, 1))
	w := write(0, pattern(4096, 1))
	w.Solicited = true
	tag, err := c.Start(w)
	if err != nil {
		t.Fatal(err)
	}
	ask, err := c.Receive()
	if err != nil || ask.Opcode() != pdu.R2T {
		t.Fatalf("%v, %v", ask, err)
	}
	p := c.Request(pdu.TaskRequest, true, nil)
	p.Header[1] |= function
	p.SetLUN(lun1)
	p.Set(pdu.ReferencedTaskTag, tag)
	if err := c.Send(p); err != nil {
		t.Fatal(err)
	}
	// Without this wait, the write may finish before the function aborts it.
	synctest.Wait()
	if a, err := c.Ping(nil); err != nil || a.Opcode() != pdu.NopIn { // not answered before the data
		t.Fatalf("%v, %v", a, err)
	}
	if err := c.Burst(tag, w, ask.Get(pdu.TransferTag), 0, 4096); err != nil {
		t.Fatal(err)
	}
	if a, err := c.Receive(); err != nil || a.Opcode() != pdu.TaskResponse || a.Header[2] != 0 {
		t.Fatalf("%v, %v", a, err)
	}
}

// RFC 7143 §4.2.3.3: a reset affects what was sent before it, not what came after.
func TestResetSparesWhatComesLater(t *testing.T) {
	d := newDirectory(t)
	g := hold(d, "write")
	_, addr := serve(t, d, iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{})
	if _, err := c.Start(write(0, pattern(512, 1))); err != nil {
		t.Fatal(err)
	}
	wait(t, g.arrived)
	p := c.Request(pdu.TaskRequest, true, nil)
	p.Header[1] |= lunReset
	p.SetLUN(lun1)
	if err := c.Send(p); err != nil {
		t.Fatal(err)
	}
	later, err := c.Start(read(0, 1))
	if err != nil {
		t.Fatal(err)
	}
	if a, err := c.Receive(); err != nil || a.Opcode() != pdu.TaskResponse || a.Header[2] != 0 {
		t.Fatalf("%v, %v", a, err)
	}
	if r, err := c.Wait(); err != nil || r.Tag != later {
		t.Fatalf("%+v, %v", r, err)
	}
}

// The tag of an aborted command may be used again at once.
func TestTagOfAnAbortedCommandIsFree(t *testing.T) {
	d := newDirectory(t)
	_, addr := serve(t, d, iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{})
	for range 10 {
		g := hold(d, "read")
		tag, err := c.Start(read(0, 1))
		if err != nil {
			t.Fatal(err)
		}
		wait(t, g.arrived)
		if r, err := c.Manage(abortTask, lun1, tag); err != nil || r != 0 {
			t.Fatalf("%d, %v", r, err)
		}
		d.gate.Store(nil)
		again := read(0, 1)
		again.Tag = tag
		if r := do(t, c, again); r.Status != 0 {
			t.Fatalf("%+v", r)
		}
	}
}

// RFC 7143 §11.5.1: a cold reset ends every iSCSI session of the target.
func TestColdResetEndsAllSessions(t *testing.T) {
	s, addr := serve(t, newDirectory(t), iscsi.Options{})
	a, b := dial(t, addr, iscsitest.Options{}), dial(t, addr, iscsitest.Options{ISID: [6]byte{1}})
	if r, err := a.Manage(7, [8]byte{}, 0); err != nil || r != 0 {
		t.Fatalf("%d, %v", r, err)
	}
	if _, err := b.Receive(); err == nil {
		t.Fatal("another iSCSI session lives on")
	}
	eventually(t, "no iSCSI session is left", func() bool { return len(s.Sessions()) == 0 })
}

// Commands wait as long as their limits say; one that waits can be aborted.
func TestCommandsWaitForTheirLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDirectory(t)
		limit := rate.New(rate.Limit{Operations: 10})
		d.access.Admit = func(lun [8]byte, n int) time.Duration {
			if lun != lun1 || n != 512 {
				t.Errorf("asked for LUN %x, %d bytes", lun, n)
			}
			return limit.Take(n)
		}
		d.access.Backlog = func([8]byte) time.Duration { return limit.Backlog() }
		p, stop := inMemory(t, d, iscsi.Options{})
		defer stop()
		c := p.dial()
		if err := c.Login(iscsitest.Options{Target: target}); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		for range 11 {
			do(t, c, read(0, 1))
		}
		if took := time.Since(start); took != time.Second {
			t.Fatalf("eleven commands at ten a second in %v", took)
		}
		limit.Set(rate.Limit{Bytes: 128})
		limit.Take(512)
		start = time.Now()
		if do(t, c, read(0, 1)); time.Since(start) != 4*time.Second {
			t.Fatalf("an unchanged limit delayed a command by %v, want 4 s", time.Since(start))
		}
		tag, err := c.Start(read(0, 1))
		if err != nil {
			t.Fatal(err)
		}
		start = time.Now()
		if r, err := c.Manage(abortTask, lun1, tag); err != nil || r != 0 || time.Since(start) > time.Second {
			t.Fatalf("abort: %d, %v after %v", r, err, time.Since(start))
		}
	})
}
