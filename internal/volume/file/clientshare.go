package file

import (
	"context"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/fair"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
)

// A gateway writes for many clients through one FS. Each of these clients gets a fair share of the
// write buffer. A client whose data cannot be written out therefore blocks only its own writes.

func newClientBuffers() *fair.Pool[ashlar.SessionID] {
	return fair.NewPool[ashlar.SessionID](fair.Limits{Shared: DirtyMax, Guaranteed: 2 * PieceSize, Reserve: DirtyMax})
}

// charge says whose share a file's buffered data counts against: the client that wrote first
// since the file's buffer was last empty.
type charge struct {
	mu     sync.Mutex       // a leaf
	client ashlar.SessionID // 0 for the FS's own writes
	bytes  int64
}

// add changes the charge by n bytes, and returns the client that pays.
func (c *charge) add(writer ashlar.SessionID, n int64) fair.User[ashlar.SessionID] {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bytes == 0 {
		c.client = writer
	}
	c.bytes += n
	return fair.User[ashlar.SessionID]{Client: c.client}
}

// takeBuffer takes n bytes of the FS's write buffer. If they are not free, it starts writing
// out all files, and waits.
func (i *inode) takeBuffer(ctx context.Context, n int64) (err error) {
	var writer ashlar.SessionID
	if a := masterconn.ActingIn(ctx); a != nil {
		writer = a.ID
	}
	fs, payer := i.fs, i.charge.add(writer, n)
	own := payer.Client == 0
	if own && fs.dirty.TryAcquire(n) || !own && fs.clientBuffers.TryTake(payer, n) {
		return nil
	}
	for _, other := range fs.files.all() {
		other.push()
	}
	if own {
		err = fs.dirty.Acquire(ctx, n)
	} else {
		err = fs.clientBuffers.Take(ctx, payer, n)
	}
	if err != nil {
		i.charge.add(0, -n)
	}
	return err
}

// giveBuffer undoes takeBuffer.
func (i *inode) giveBuffer(n int64) {
	if payer := i.charge.add(0, -n); payer.Client == 0 {
		i.fs.dirty.Release(n)
	} else {
		i.fs.clientBuffers.Give(payer, n)
	}
}
