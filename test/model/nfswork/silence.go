package nfswork

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/test/model/history"
)

const (
	// Lease is for how long after its last call an NFS 4 client can rely on its locks.
	Lease = time.Minute
	// lapsedAfter is after how much silence a gateway has surely noticed the end of a lease.
	lapsedAfter    = Lease + 6*time.Second
	retryLockAfter = time.Second
)

// The bytes of Work.Silent that are locked, and the blocks that those locks protect.
const wanted, unwanted = 0, 1

// Silence is two NFS 4 clients that each hold a lock and make no more calls, not even to renew their leases.
type Silence struct {
	clients [2]*nfstest.Client
	files   [2]*nfstest.File
	since   time.Time // both clients made their last calls after it
	release [2]func()
}

// FallSilent mounts twice more, locks and writes, and then lets both clients fall silent.
func (w *Worker) FallSilent(ctx context.Context, conf nfstest.Config) (*Silence, error) {
	s, path, name := new(Silence), w.Mount.work.Silent, conf.Name
	s.since = time.Now()
	for at := range s.clients {
		conf.Name, conf.Version3, conf.NoRenewal = fmt.Sprint(name, "-silent", at), false, true
		c, err := nfstest.Mount(ctx, conf)
		if err != nil {
			return nil, err
		}
		f, err := c.Open(ctx, w.Mount.handles[path], "", nfstest.How{})
		if err == nil {
			err = f.TryLock(ctx, nfstest.WriteLock, uint64(at), 1)
		}
		if err == nil {
			s.release[at] = w.Notes.Hold(LockKey(path, uint64(at)), false)
			err = w.WriteBlock(ctx, f, path, at)
		}
		if err != nil {
			return nil, failed(conf.Name, err)
		}
		s.clients[at], s.files[at] = c, f
	}
	return s, nil
}

// EndSilence has the worker's own mount ask for one of the locks, and then lets both clients return.
// That lock must pass on, but not before the lease has ended, and its former holder must not write
// any more. The other client must still have its lock. It takes at least a lease. Each new leader starts the
// masters' timeout again, so ctx must last until Patience after the last fault.
func (w *Worker) EndSilence(ctx context.Context, s *Silence) {
	defer s.clients[wanted].Abandon()
	defer s.clients[unwanted].Abandon()
	ended := make(chan struct{})
	time.AfterFunc(time.Until(s.since.Add(Lease)), func() {
		s.release[wanted]()
		close(ended)
	})
	<-time.After(time.Until(s.since.Add(Lease/2 + time.Duration(w.Rand.Int64N(int64(Lease*2/3))))))
	w.judge(failed("silent clients", w.with(ctx, w.Mount.work.Silent, nfstest.How{}, func(rival *nfstest.File) error {
		if err := w.displace(ctx, rival, s.files[wanted]); err != nil {
			return err
		}
		<-time.After(time.Until(s.since.Add(lapsedAfter)))
		s.clients[unwanted].StartRenewal()
		return w.comeBack(ctx, rival, s.files[unwanted])
	})))
	<-ended
	s.release[unwanted]()
	w.judge(failed("close after a silence", s.files[unwanted].Close(ctx)))
}

// displace takes the lock of a silent client, which then tries to write.
func (w *Worker) displace(ctx context.Context, rival, silent *nfstest.File) error {
	path := w.Mount.work.Silent
	err := rival.TryLock(ctx, nfstest.WriteLock, wanted, 1)
	for errors.Is(err, nfstest.ErrDenied) {
		<-time.After(retryLockAfter)
		err = rival.TryLock(ctx, nfstest.WriteLock, wanted, 1)
	}
	if err != nil {
		return failed("take the lock of a silent client", err)
	}
	defer w.Notes.Hold(LockKey(path, wanted), false)()
	if err := w.read(ctx, rival, path, wanted); err != nil {
		return err
	}
	late := make([]byte, history.BlockSize)
	history.Fill(late, w.NewID()) // the history has no such write, so no read may return it
	switch err := silent.WriteSync(ctx, late, wanted*history.BlockSize); {
	case err == nil:
		return errors.New("a silent client could write after another client got its lock")
	case !errors.Is(err, nfstest.ErrLost):
		return failed("write without the lock", err)
	}
	return w.read(ctx, rival, path, wanted)
}

// comeBack has a silent client use its lock again, which no other client has requested.
func (w *Worker) comeBack(ctx context.Context, rival, silent *nfstest.File) error {
	path := w.Mount.work.Silent
	if err := w.WriteBlock(ctx, silent, path, unwanted); err != nil {
		return failed("use a lock that nobody wanted", err)
	}
	if err := w.read(ctx, silent, path, unwanted); err != nil {
		return err
	}
	err := rival.TryLock(ctx, nfstest.WriteLock, unwanted, 1)
	if errors.Is(err, nfstest.ErrDenied) {
		return nil
	} else if err == nil {
		err = errors.New("it was granted to another client")
	}
	return failed("the lock of a client that came back", err)
}
