// Package store keeps the objects of backups outside the cluster: in a directory or in an S3 bucket.
//
// An object is written once and never changed. The package knows nothing about the contents of objects.
package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
)

// Store is a set of immutable objects. It is safe for concurrent use.
//
// A name is a relative path with slashes. No element of it is empty or begins with a dot.
type Store interface {
	// Create stores an object atomically. The object is durable when Create returns nil.
	// If the name exists with the same data, Create succeeds, so a call can be repeated.
	// If the name exists with other data, the error matches fs.ErrExist.
	Create(ctx context.Context, name string, data []byte) error
	// Read returns length bytes from an offset, or all bytes from there if length is ToEnd. It returns
	// fewer bytes only if the object ends sooner. The error for a missing object matches fs.ErrNotExist.
	Read(ctx context.Context, name string, offset, length int64) ([]byte, error)
	// List returns the objects whose names begin with a prefix, sorted by name.
	List(ctx context.Context, prefix string) ([]Object, error)
	// Delete removes an object. A missing object is not an error.
	Delete(ctx context.Context, name string) error
	// String returns the location, without any secret.
	String() string
}

// ToEnd is the length that makes Read return the rest of an object.
const ToEnd = -1

// Object describes a stored object.
type Object struct {
	Name string
	Size int64
	// Archived is set if the object is in a storage class from which it cannot be read directly.
	Archived bool
}

// ErrNoStore means that a directory is not a backup store. Usually its file system is not mounted.
// It does not match fs.ErrNotExist, because it says nothing about a single object.
var ErrNoStore = errors.New("not a backup store")

// ErrInsideCluster ends the description of a location that would not survive the cluster whose backups it gets.
var ErrInsideCluster = errors.New("so the backups would be lost with the cluster: choose a place outside it")

// markerName is an object that Prepare creates in every store. List never returns it.
// A bucket gets it too, so that a copy of the bucket is a valid directory store.
const (
	markerName = "ashlar-backup-store"
	markerText = "This is a store for Ashlar backups. Do not delete this file.\n"
)

// IsReserved reports whether a name in the root of a store belongs to the store itself. It ignores case,
// as some file systems do.
func IsReserved(name string) bool { return strings.EqualFold(name, markerName) }

// Prepare makes a location a store, and thereby checks that it is writable. Call it only when a user
// chooses the location. Before a scheduled backup it would turn an empty mount point into a store.
// It retries requests only briefly, because the user waits for the result.
func Prepare(ctx context.Context, s Store) error {
	if d, ok := s.(*directory); ok {
		return d.prepare(ctx)
	}
	ctx = context.WithValue(ctx, checkKey{}, prepareLimits)
	if err := s.Create(ctx, markerName, []byte(markerText)); err != nil && !IsArchived(err) {
		return err
	}
	if _, err := s.List(ctx, markerName); err != nil {
		return err
	}
	if _, err := s.Read(ctx, markerName, 0, ToEnd); !IsArchived(err) {
		return err
	}
	return nil
}

// Probe checks that a store responds and accepts its credentials. It writes nothing, and gives up within half a minute.
func Probe(ctx context.Context, s Store) error {
	_, err := s.List(context.WithValue(ctx, checkKey{}, probeLimits), markerName)
	return err
}

func checkName(name string) error {
	for element := range strings.SplitSeq(name, "/") {
		if element == "" || element[0] == '.' || strings.ContainsAny(element, "\x00\\") {
			return fmt.Errorf("invalid object name %q", name)
		}
	}
	return nil
}

// checkSame returns fs.ErrExist unless an existing object consists of data.
func checkSame(existing, data []byte) error {
	if !bytes.Equal(existing, data) {
		return fs.ErrExist
	}
	return nil
}

// describe adds the operation, the object and the store to an error.
func describe(s Store, operation, name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot %s %s/%s: %w", operation, s, name, err)
}

func byName(a, b Object) int { return strings.Compare(a.Name, b.Name) }
