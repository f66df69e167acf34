package service

import (
	"bytes"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
)

// reader reads block 0 by a path.
func reader(t *testing.T, c *iscsitest.Conn) func() *iscsitest.Result {
	return func() *iscsitest.Result {
		t.Helper()
		return do(t, c, 1, 512, nil, 0x28, 0, 0, 0, 0, 0, 0, 0, 1, 0)
	}
}

// awaitDelegatedRead returns when a gateway reads the image under a delegation.
func awaitDelegatedRead(t *testing.T, m *member, read func() *iscsitest.Result) {
	t.Helper()
	poll(t, "it is read under a delegation", func() bool {
		was := m.delegatedReads.Load()
		r := read()
		return r.Status == 0 && m.delegatedReads.Load() > was
	})
}

// What is answered by one path is there by the other, though that does not ask the owner.
func TestAGatewayReadsUnderADelegation(t *testing.T) {
	t.Parallel()
	w, members, c := two(t)
	owner := w.owner(t)
	other := 1 - owner
	read := reader(t, c[other])
	awaitDelegatedRead(t, members[other], read)
	was := members[other].delegatedReads.Load()
	for n := range 200 {
		block := bytes.Repeat([]byte{byte(n)}, 512)
		if r := do(t, c[owner], 1, 0, block, 0x2a, 0, 0, 0, 0, 0, 0, 0, 1, 0); r.Status != 0 {
			t.Fatalf("write: %+v", r)
		}
		if r := read(); r.Status != 0 || !bytes.Equal(r.In, block) {
			t.Fatalf("after write %d the other reads status %d, %x", n, r.Status, r.In[:1])
		}
	}
	if n := members[other].delegatedReads.Load() - was; n < 100 {
		t.Errorf("%d of 200 reads were done without the owner", n)
	}
	image := func(i int) *image {
		s := members[i].gateway.Load().now.Load()
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.images["default/a"]
	}
	poll(t, "the owner hears of the use", func() bool { // a window may have ended just now
		for range 20 {
			read()
		}
		do(t, c[other], 1, 0, make([]byte, 512), 0x2a, 0, 0, 0, 0, 0, 0, 0, 1, 0)
		u := &image(owner).used
		u.mu.Lock()
		defer u.mu.Unlock()
		return u.counts[members[other].gateway.Load().now.Load().view.port] > 20
	})
}

// A reservation holds for every read that comes after it was answered, however the
// gateways can reach each other.
func TestAReservationRecallsReadDelegations(t *testing.T) {
	t.Parallel()
	w, members, c := two(t)
	owner := w.owner(t)
	other := 1 - owner
	for _, cut := range []bool{false, true} {
		read := reader(t, c[other])
		awaitDelegatedRead(t, members[other], read)
		members[owner].cut.Store(cut) // it can not tell the other, which still can ask
		var reserved atomic.Bool
		ended := make(chan int)
		go func() {
			reads := 0
			for ; ; reads++ {
				after := reserved.Load()
				r, err := c[other].Do(&iscsitest.Command{LUN: [8]byte{1: 1}, CDB: []byte{0x28, 0, 0, 0, 0, 0, 0, 0, 1, 0}, In: 512})
				if err != nil || after && r.Status != 0x18 {
					t.Errorf("a read after the reservation: %+v, %v", r, err)
				}
				if err != nil || after {
					break
				}
			}
			ended <- reads
		}()
		began := time.Now()
		if r := do(t, c[owner], 1, 0, nil, 0x16, 0, 0, 0, 0, 0); r.Status != 0 { // RESERVE(6)
			t.Fatalf("reserve: %+v", r)
		}
		reserved.Store(true)
		if took := time.Since(began); cut && took < delegationTerm/2 {
			t.Errorf("it waited %v for who was not told", took)
		}
		if <-ended == 0 {
			t.Error("nothing was read meanwhile")
		}
		if r := do(t, c[owner], 1, 0, nil, 0x17, 0, 0, 0, 0, 0); r.Status != 0 {
			t.Fatalf("release: %+v", r)
		}
	}
}

// The next owner of an image does not know whom the last one let read.
func TestTheNextOwnerStopsThoseWhomTheLastHasLet(t *testing.T) {
	t.Parallel()
	w, members, c := two(t)
	_, m, addr := w.start(t, "n3")
	all := append(members[:], m)
	conns := append(c[:], login(t, addr, iscsitest.Options{Target: disk1}))
	do(t, conns[2], 1, 0, nil, 0, 0, 0, 0, 0, 0)
	owner := w.owner(t)
	for i := range all {
		if i != owner {
			awaitDelegatedRead(t, all[i], reader(t, conns[i]))
		}
	}
	all[owner].fence()
	rest := []int{(owner + 1) % 3, (owner + 2) % 3}
	by, other := conns[rest[0]], conns[rest[1]]
	if r := do(t, by, 1, 0, nil, 0x16, 0, 0, 0, 0, 0); r.Status != 0 {
		t.Fatalf("reserve: %+v", r)
	}
	if r := reader(t, other)(); r.Status != 0x18 {
		t.Errorf("by the third gateway: %+v", r)
	}
}

// Who has let others read counts what they do against no limit: so where there are any he
// lets nobody.
func TestWhatHasLimitsIsReadByItsOwnerOnly(t *testing.T) {
	t.Parallel()
	w, members, c := two(t)
	owner := w.owner(t)
	other := 1 - owner
	read := reader(t, c[other])
	awaitDelegatedRead(t, members[other], read)
	w.change(t, edit(func(x *admin.Target) error {
		x.LUNs[0].Limits = admin.IOLimits{IOPS: 1e6}
		return nil
	}))
	poll(t, "it is not read any more", func() bool {
		was := members[other].delegatedReads.Load()
		for range 10 {
			if r := read(); r.Status != 0 {
				t.Fatalf("%+v", r)
			}
		}
		return members[other].delegatedReads.Load() == was
	})
}

// Where a gateway does not reach the data, the owner reads it.
func TestTheOwnerReadsWhatOthersDoNotReach(t *testing.T) {
	t.Parallel()
	w, members, c := two(t)
	other := 1 - w.owner(t)
	read := reader(t, c[other])
	awaitDelegatedRead(t, members[other], read)
	members[other].far.Store(true)
	began := time.Now()
	awaitDelegatedRead(t, members[other], read) // it is tried once
	if took := time.Since(began); took > 2*delegationTerm {
		t.Errorf("it took %v", took)
	}
	was := members[other].delegatedReads.Load()
	for range 100 {
		if r := read(); r.Status != 0 {
			t.Fatalf("%+v", r)
		}
	}
	if members[other].delegatedReads.Load() != was {
		t.Error("it is tried again and again")
	}
}
