package oncrpc

import (
	"crypto/rand"
	"sync"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/krb5"
	"github.com/ashlarfs/ashlar/internal/sys/fair"
)

const (
	// contextsMax is how many contexts of RPCSEC_GSS a server keeps that were used, and unusedMax how many that
	// were not yet: whoever has overheard a token can have those made. The one goes that has been idle for longest,
	// and its client makes another. A principal that has its share of them evicts only its own.
	contextsMax = 1 << 15
	unusedMax   = 1 << 10
	// windowCalls is by how many later ones a call may be overtaken.
	windowCalls = 1024
)

// gssContext is a context of RPCSEC_GSS.
type gssContext struct {
	*krb5.Context
	keytab *krb5.Keytab // with which it ends
	// handle is random and signed with each call, which is so of no use in another context or at another server.
	handle string
	owner  string // the name of its principal

	// Guarded by contexts.mu.
	in     *contextCache // nil once it has gone
	at     *fair.Entry[string, *gssContext]
	window window
}

type contextCache = fair.Cache[string, *gssContext]

// contexts is those of a server.
type contexts struct {
	mu           sync.Mutex
	byHandle     map[string]*gssContext
	unused, used contextCache
}

func (t *contexts) add(c *krb5.Context, owner string, k *krb5.Keytab) *gssContext {
	x := &gssContext{Context: c, keytab: k, handle: rand.Text(), owner: owner}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byHandle == nil {
		t.byHandle = map[string]*gssContext{}
	}
	t.put(x, &t.unused, unusedMax)
	return x
}

// put makes a context the newest of a cache. mu must be held.
func (t *contexts) put(x *gssContext, l *contextCache, most int) {
	t.drop(x)
	at, evicted := l.Add(x.owner, x, most)
	if evicted != nil {
		evicted.Value.in = nil
		delete(t.byHandle, evicted.Value.handle)
	}
	t.byHandle[x.handle], x.in, x.at = x, l, at
}

// drop is remove with mu held.
func (t *contexts) drop(x *gssContext) {
	if x.in != nil {
		x.in.Remove(x.at)
		x.in = nil
		delete(t.byHandle, x.handle)
	}
}

func (t *contexts) remove(x *gssContext) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.drop(x)
}

func (t *contexts) find(handle []byte) *gssContext {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byHandle[string(handle)]
}

// use notes a call whose header was verified, and tells whether it is new.
func (t *contexts) use(x *gssContext, seq uint32) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !x.window.take(seq) {
		return false
	}
	switch x.in {
	case &t.unused:
		t.put(x, &t.used, contextsMax)
	case &t.used:
		t.used.Touch(x.at)
	}
	return true
}

// window is which of the latest sequence numbers were seen (RFC 2203, 5.3.3.1).
type window struct {
	highest uint32
	seen    [windowCalls / 64]uint64
}

// take notes a number below sequenceMax, and tells whether it is known to be new.
func (w *window) take(seq uint32) bool {
	bit := func(n uint32) (*uint64, uint64) { return &w.seen[n%windowCalls/64], 1 << (n % 64) }
	if seq >= w.highest+windowCalls {
		*w = window{highest: seq}
	}
	for w.highest < seq {
		w.highest++
		word, mask := bit(w.highest)
		*word &^= mask
	}
	word, mask := bit(seq)
	if w.highest-seq >= windowCalls || *word&mask != 0 {
		return false
	}
	*word |= mask
	return true
}
