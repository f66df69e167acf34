package file_test

import (
	"context"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// lockMeta answers requests for locks, the others as the cluster does.
type lockMeta struct {
	metacache.Meta
	wait func(m *wire.WaitLock) (granted bool, err error)
}

func (l *lockMeta) DoIn(ctx context.Context, in ashlar.SessionID, cred ashlar.Cred, body, reply wire.Message) error {
	switch m := body.(type) {
	case *wire.WaitLock:
		granted, err := l.wait(m)
		reply.(*wire.LockReply).Granted = granted
		return err
	case *wire.SetLock:
		reply.(*wire.LockReply).Granted = true
		return nil
	}
	return l.Meta.DoIn(ctx, in, cred, body, reply)
}

// The masters can not tell any more whether a request that has waited for long
// was withdrawn: it is made again under another number.
func TestALongWaitForALockIsAskedAgain(t *testing.T) {
	c := filetest.New()
	cl := c.Client()
	var asked []uint64
	meta := &lockMeta{Meta: cl, wait: func(m *wire.WaitLock) (bool, error) {
		if asked = append(asked, m.ID); len(asked) == 1 {
			return false, ashlar.E("lock", ashlar.OutcomeUnknown, "", nil)
		}
		return true, nil
	}}
	fs := file.New(file.Options{Meta: meta, Data: cl, Volume: c.Volume()})
	h := create(t, fs, "f")
	ok(t, h.WaitLock(ctx, wire.Lock{Class: wire.LockOFD, Type: wire.Exclusive, Owner: 1, End: wire.LockEnd}))
	if len(asked) != 2 || asked[0] == asked[1] {
		t.Errorf("asked as %v", asked)
	}
	ok(t, h.Close(ctx))
}

func TestLocksGoThoughCloseGaveUp(t *testing.T) {
	c := filetest.New()
	cl := c.Client()
	fs := file.New(file.Options{Meta: cl, Data: cl, Volume: c.Volume()})
	h := create(t, fs, "f")
	other, err := fs.Open(ctx, ashlar.Cred{Checked: true}, h.Inode(), file.Read|file.Write)
	ok(t, err)
	l := wire.Lock{Class: wire.LockOFD, Type: wire.Exclusive, Owner: 1, End: wire.LockEnd}
	ok(t, h.WaitLock(ctx, l))
	over, cancel := context.WithCancel(ctx)
	cancel()
	if h.Close(over) == nil {
		t.Fatal("the masters were reached")
	}
	l.Owner++
	if granted, err := other.SetLock(ctx, l); !granted {
		t.Errorf("the lock of a closed file stays: %v", err)
	}
	ok(t, other.Close(ctx))
}
