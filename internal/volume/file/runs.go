package file

import "context"

// run is data on its way to the object. Its data does not change.
type run struct {
	off   uint64
	data  []byte
	buf   []byte
	sync  bool   // to stable storage
	n     uint64 // in order of making
	older int    // unfinished older runs that overlap
	next  []*run // newer runs that wait for this one
}

func (r *run) end() uint64 { return r.off + uint64(len(r.data)) }

// wait is closed when all runs made up to n are finished.
type wait struct {
	n    uint64
	left int
	done chan struct{}
}

// runs is a file's runs that are not finished. inode.mu guards it.
type runs struct {
	m     map[uint64][]*run // by piece, oldest first
	queue []*run            // ready to start
	made  uint64            // so far
	left  int               // of them
	lost  uint64            // those up to this one are not sent: their session is gone
	waits []*wait

	flying, flyingBytes int // being sent
	// sending ends when the session that the present runs are sent under is
	// lost; nil while there are none.
	sending context.Context
	stop    context.CancelFunc
}

// add takes in a new run, which waits for older ones that it overlaps.
func (q *runs) add(r *run) {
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

// remove takes a finished run out and lets those go that waited for it.
func (q *runs) remove(r *run) {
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

// wait returns a wait for all runs that there are.
func (q *runs) wait() *wait {
	w := &wait{n: q.made, left: q.left, done: make(chan struct{})}
	q.waits = append(q.waits, w)
	return w
}

// lose has no run sent that there is, and ends the sending of others.
func (q *runs) lose() {
	q.lost = q.made
	q.endSending() // those in flight fail with ErrSessionLost
}

func (q *runs) endSending() {
	if q.sending != nil {
		q.stop()
		q.sending = nil
	}
}
