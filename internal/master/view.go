package master

import (
	"context"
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
// with a readError, which [Master.view] recovers. No code can then mistake the failure for a missing key.
type readTx struct{ store reader }

// Get implements meta.Tx.
func (t *readTx) Get(k []byte) ([]byte, bool) {
	v, ok, err := getStored(t, t.store, k)
	if err != nil {
		panic(readError{err})
	}
	return v, ok
}

// Scan implements meta.Tx.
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

// Set implements meta.Tx.
func (*readTx) Set(_, _ []byte) { panic("master: a read-only transaction tried to write") }

// Delete implements meta.Tx.
func (*readTx) Delete(_ []byte) { panic("master: a read-only transaction tried to write") }

// view calls f with a consistent snapshot of the applied metadata, and returns f's error.
//
// The first failed read aborts f, and view returns a readError. So f must release its locks
// with defer, and must not keep the transaction or pass it to another goroutine.
func (m *Master) view(f func(meta.Tx) error) error { return m.viewWith(pointReads, f) }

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

// view is [Master.view] for the leader, which hands over its leadership after a failed read.
func (l *lead) view(f func(meta.Tx) error) error { return l.checkRead(l.m.view(f)) }

// checkRead replaces a readError with the result of [lead.unreadable].
func (l *lead) checkRead(err error) error {
	if failed, ok := errors.AsType[readError](err); ok {
		return l.unreadable("read metadata", failed.error)
	}
	return err
}

// viewer is a Master or a lead.
type viewer interface {
	view(func(meta.Tx) error) error
}

// query returns the result of f in a view.
func query[T any](v viewer, f func(meta.Tx) (T, error)) (result T, err error) {
	err = v.view(func(tx meta.Tx) (err error) {
		result, err = f(tx)
		return err
	})
	return result, err
}

// exists reports whether the store has a key.
func exists(v viewer, k []byte) (bool, error) {
	return query(v, func(tx meta.Tx) (bool, error) {
		_, ok := tx.Get(k)
		return ok, nil
	})
}

// queryConfirmed is a linearizable [query] (I-2).
func queryConfirmed[T any](ctx context.Context, l *lead, f func(meta.Tx) (T, error)) (T, error) {
	var none T
	if err := l.confirm(ctx); err != nil { // the store now has every acknowledged change
		return none, err
	}
	result, err := query(l, f)
	if err := l.confirm(ctx); err != nil {
		return none, err
	}
	return result, err
}
