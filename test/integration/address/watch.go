package address

import (
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/address/neighbour"
)

// askEvery is how often the client asks who has an address.
const askEvery = 5 * time.Millisecond

// term is a time in which one machine answers for an address.
type term struct {
	who         string // its hardware address
	first, last time.Time
}

// watcher asks again and again who has an address, and notes all that answer.
type watcher struct {
	link *neighbour.Link
	stop chan struct{}
	done sync.WaitGroup

	mu    sync.Mutex
	terms []term
	err   error
}

// watch begins to ask from the client's host.
func (c *cluster) watch(addr netip.Addr) (*watcher, error) {
	w := &watcher{stop: make(chan struct{})}
	err := c.client.Namespace.Inside(func() (err error) {
		w.link, err = neighbour.Open("eth0", addr)
		return err
	})
	if err != nil {
		return nil, err
	}
	w.done.Go(w.run)
	return w, nil
}

func (w *watcher) run() {
	for {
		select {
		case <-w.stop:
			return
		default:
		}
		asked := time.Now() // not when the answer is read, which may be later
		err := w.link.Ask()
		for end := asked.Add(askEvery); err == nil && time.Until(end) > 0; {
			who, aerr := w.link.Answer(time.Until(end))
			if err = aerr; who != nil {
				w.note(who.String(), asked)
			}
		}
		if err != nil {
			w.mu.Lock()
			w.err = errors.Join(w.err, err)
			w.mu.Unlock()
			return
		}
	}
}

func (w *watcher) note(who string, at time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := len(w.terms); n > 0 && w.terms[n-1].who == who {
		w.terms[n-1].last = at
		return
	}
	w.terms = append(w.terms, term{who, at, at})
}

// now returns who has answered lately, "" for nobody.
func (w *watcher) now() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := len(w.terms); n > 0 && time.Since(w.terms[n-1].last) < 20*askEvery {
		return w.terms[n-1].who
	}
	return ""
}

// termLeast is less than an address takes to go to another machine and come back. Two that have it at
// once answer by turns, much faster.
const termLeast = 50 * time.Millisecond

// end stops asking and returns the terms, and an error if two machines had the address at once.
func (w *watcher) end() ([]term, error) {
	close(w.stop)
	w.done.Wait()
	err := errors.Join(w.err, w.link.Close())
	for i := 2; i < len(w.terms); i++ {
		a, b, c := w.terms[i-2], w.terms[i-1], w.terms[i]
		if d := c.first.Sub(a.last); a.who == c.who && d < termLeast {
			err = errors.Join(err, fmt.Errorf("%s answered between two answers of %s that were %v apart", b.who, a.who, d))
		}
	}
	return w.terms, err
}
