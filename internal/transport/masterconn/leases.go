package masterconn

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// watchLeases waits for recalls, of one session after the other, until ctx
// ends.
func (c *Conn) watchLeases(ctx context.Context) {
	b := newBackoff()
	for ctx.Err() == nil {
		id, expired, err := c.WaitSession(ctx)
		if err != nil { // masters that refuse this process may take it again
			b.Wait(ctx, c.clock)
			continue
		}
		sctx, cancel := context.WithCancel(ctx)
		stop := make(chan struct{})
		go func() {
			select {
			case <-expired:
				cancel()
			case <-stop:
			}
		}()
		c.watchSession(sctx, id)
		close(stop)
		cancel()
	}
}

// recall tells of a recall, and before that where the directory will be.
func (c *Conn) recall(r wire.Recall, moving []wire.Moving) {
	for _, d := range moving {
		if d.Inode == r.Inode && c.cfg.OnMoving != nil {
			c.cfg.OnMoving(d)
		}
	}
	c.cfg.OnRecall(r)
}

// watchSession asks for recalls of one session until ctx ends. A leader tells
// them again until they are answered, so nothing is lost with an answer; its
// numbers mean nothing to the next.
func (c *Conn) watchSession(ctx context.Context, id ashlar.SessionID) {
	var term, after uint64
	b := newBackoff()
	for ctx.Err() == nil {
		var r wire.Recalls
		if err := c.leader.Call(ctx, &wire.WatchRecalls{WatchLeases: wire.WatchLeases{Session: id, After: after}}, &r); err != nil {
			// Whether the session has expired is for its renewal to find out.
			c.kick()
			if !b.Wait(ctx, c.clock) {
				return
			}
			continue
		}
		b.Reset()
		if r.Term != term {
			asked := after
			if term, after = r.Term, 0; asked > 0 {
				continue
			}
		}
		for _, recall := range r.Recalls {
			after = max(after, recall.Number)
			go c.recall(recall, r.Moving)
		}
	}
}
