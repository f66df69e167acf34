package file

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// releases is files that were closed and of which the leader is to be told. files.mu
// guards it.
type releases struct {
	fs      *FS
	list    []ashlar.Inode
	telling map[ashlar.Inode]chan struct{} // being told; closed when it is over
	timer   bool                           // telling is scheduled
}

// schedule has the leader told soon. files.mu must be held.
func (r *releases) schedule() {
	if r.timer {
		return
	}
	r.timer = true
	r.fs.work.Add(1)
	delay := ReleaseDelay
	if len(r.list) >= ReleaseBatch {
		delay = 0
	}
	r.fs.o.Clock.AfterFunc(delay, func() {
		defer r.fs.work.Done()
		r.send(r.fs.work.Base) // until the leader has them: what comes late would close a file opened since
	})
}

// send tells the leader which files are closed. A failure is left: the
// session's end, or its hello to the next leader, says the same.
func (r *releases) send(ctx context.Context) {
	r.fs.files.mu.Lock()
	r.timer = false
	batch := r.list
	r.list = nil
	done := make(chan struct{})
	for _, ino := range batch {
		r.telling[ino] = done
	}
	r.fs.files.mu.Unlock()
	r.fs.WaitReturned(ctx, batch) // a return may say that one is open
	for rest := batch; len(rest) > 0; {
		n := min(len(rest), wire.ReleaseMax)
		if err := r.fs.o.Meta.Do(ctx, ashlar.Cred{Checked: true}, &wire.Release{Inodes: rest[:n]}, nil); err != nil {
			break
		}
		rest = rest[n:]
	}
	r.fs.files.mu.Lock()
	for _, ino := range batch {
		delete(r.telling, ino)
	}
	r.fs.files.mu.Unlock()
	close(done)
}
