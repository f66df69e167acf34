package file

import "context"

// writeback is an immutable buffer of dirty data that is queued or being sent to the chunkservers.
type writeback struct {
	off   uint64
	data  []byte
	buf   []byte
	sync  bool         // to stable storage
	n     uint64       // in order of making
	older int          // unfinished older writebacks that overlap
	next  []*writeback // newer writebacks that wait for this one
}

func (r *writeback) end() uint64 { return r.off + uint64(len(r.data)) }

// writebackWait is closed when all writebacks made up to n are finished.
type writebackWait struct {
	n    uint64
	left int
	done chan struct{}
}

// writebacks has a file's unfinished writebacks. inode.mu guards it.
type writebacks struct {
	m       map[uint64][]*writeback // by piece, oldest first
	queue   []*writeback            // ready to start
	made    uint64                  // so far
	left    int                     // of them
	expired uint64                  // those up to this one are not sent: their session is gone
	waits   []*writebackWait

	flying, flyingBytes int // being sent
	// sending ends when the session that the present writebacks are sent under is
	// lost; nil while there are none.
	sending context.Context
	stop    context.CancelFunc
}

// add takes in a new writeback, which waits for older ones that it overlaps.
func (q *writebacks) add(r *writeback) {
	q.made++
	r.n = q.made
	q.left++
	p := piece(r.off)
	for _, o := range q.m[p] {
		if o.off < r.end() && r.off < o.end() {
			o.next = append(o.next, r)
			r.older++
		}
	}
	q.m[p] = append(q.m[p], r)
	if r.older == 0 {
		q.queue = append(q.queue, r)
	}
}

// remove takes a finished writeback out and lets those go that waited for it.
func (q *writebacks) remove(r *writeback) {
	p := piece(r.off)
	list := q.m[p]
	for k, o := range list {
		if o == r {
			list = append(list[:k], list[k+1:]...)
			break
		}
	}
	if len(list) == 0 {
		delete(q.m, p)
	} else {
		q.m[p] = list
	}
	for _, n := range r.next {
		if n.older--; n.older == 0 {
			q.queue = append(q.queue, n)
		}
	}
	if q.left--; q.left == 0 {
		q.endSending()
	}
	kept := q.waits[:0]
	for _, w := range q.waits {
		if r.n <= w.n {
			w.left--
		}
		if w.left == 0 {
			close(w.done)
		} else {
			kept = append(kept, w)
		}
	}
	q.waits = kept
}

// wait returns a wait for all writebacks that there are.
func (q *writebacks) wait() *writebackWait {
	w := &writebackWait{n: q.made, left: q.left, done: make(chan struct{})}
	q.waits = append(q.waits, w)
	return w
}

// expire cancels all current writebacks, because their session has expired.
func (q *writebacks) expire() {
	q.expired = q.made
	q.endSending() // those in flight fail with ErrSessionExpired
}

func (q *writebacks) endSending() {
	if q.sending != nil {
		q.stop()
		q.sending = nil
	}
}
