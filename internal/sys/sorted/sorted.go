// Package sorted defines an ordered store of keys and values, for data that its owner can rebuild. No
// fault of such a store ends the process. Package pebbleenv implements it. The definition is separate
// so that a program which only reads chunk files does not link the storage engine.
package sorted

import (
	"errors"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// ErrWrite is wrapped by the error of a failed write. The store remains readable, and the write may be
// repeated. After any other error the store must be considered damaged.
var ErrWrite = errors.New("cannot write")

// Engine opens stores. All its stores share one cache.
type Engine interface {
	// Open opens the store in a directory that exists. An empty directory becomes an empty store.
	Open(fsys vfs.FS, dir string) (Store, error)
	// OpenReadOnly opens a store without changing its directory.
	OpenReadOnly(fsys vfs.FS, dir string) (Store, error)
	// ForHardDisk returns an engine with the same cache and format, whose stores spend CPU to save seeks.
	ForHardDisk() Engine
}

// Store is an open store. Its methods may be called concurrently.
type Store interface {
	// Get returns a copy of the value of a key.
	Get(key []byte) (value []byte, ok bool, err error)
	// Scan calls f for each key in [lo, hi) in ascending order, until f returns false. The arguments
	// of f are valid only during the call, and f must not use the store.
	Scan(lo, hi []byte, f func(key, value []byte) bool) error
	// Apply makes changes atomically and durably. After an error it has made all of them or none.
	Apply(ops []Op) error
	// Close closes the store. Later calls of the other methods fail.
	Close() error
}

// Op sets the value of a key, or deletes keys.
type Op struct {
	Key, Value []byte
	Delete     bool
	// End makes a deletion cover the range [Key, End).
	End []byte
}
