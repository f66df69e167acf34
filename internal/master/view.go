package master

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
)

// Outside the evaluator, all code reads the metadata through the functions in this file.

// readError is the error of a failed read of the metadata store.
type readError struct{ error }

func (e readError) Unwrap() error { return e.error }

// readTx is a read-only meta.Tx. The methods of meta.Tx return no errors, so a failed read panics
// with a readError, which [Master.Read] recovers. No code can then mistake the failure for a missing key.
type readTx struct{ store reader }

func (t *readTx) Get(k []byte) ([]byte, bool) {
	v, ok, err := getStored(t, t.store, k)
	if err != nil {
		panic(readError{err})
	}
	return v, ok
}

func (t *readTx) Scan(lo, hi []byte, fn func(k, v []byte) bool) {
	var err error
	if key.InSnapshot(lo) {
		err = namespace.ScanInSnapshot(t, lo, hi, fn)
	} else {
		err = t.store.Scan(lo, hi, false, fn)
	}
	if err != nil {
		panic(readError{err})
	}
}

func (*readTx) Set(_, _ []byte) { panic("master: a read-only transaction tried to write") }

func (*readTx) Delete(_ []byte) { panic("master: a read-only transaction tried to write") }

// Read implements leader.Reader. A failed read of the store makes it return a readError.
func (m *Master) Read(f func(meta.Tx) error) error { return m.viewWith(pointReads, f) }

// readPattern selects how a view looks up keys.
type readPattern bool

const (
	pointReads   readPattern = false
	listingReads readPattern = true // many inodes in almost ascending order
)

func (m *Master) viewWith(pattern readPattern, f func(meta.Tx) error) (err error) {
	snap, err := m.store.Snapshot()
	if err != nil {
		return ashlar.E("read metadata", ashlar.NotReady, "", err)
	}
	defer snap.Close()
	var store reader = snap
	if pattern == listingReads {
		r := &listingReader{Snap: snap}
		defer r.closeCursors()
		store = r
	}
	defer func() {
		switch p := recover().(type) {
		case nil:
		case readError:
			err = p
		default:
			panic(p)
		}
	}()
	return f(&readTx{m.cfg.wrapReader(store)})
}

// Read implements leader.Leader. After a failed read, this master hands over
// its leadership.
func (l *leaderCore) Read(f func(meta.Tx) error) error { return l.checkRead(l.m.Read(f)) }

// checkRead replaces a readError with the result of [core.unreadable].
func (l *leaderCore) checkRead(err error) error {
	if failed, ok := errors.AsType[readError](err); ok {
		return l.unreadable("read metadata", failed.error)
	}
	return err
}
