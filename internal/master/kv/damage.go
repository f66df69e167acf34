package kv

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// checkRead reports the error of a read to Options.OnDamage if it means that a
// table is damaged, truncated or missing. It then returns an error of kind Corrupt.
func (s *Store) checkRead(err error) error {
	if err == nil {
		return nil
	}
	if !pebble.IsCorruptionError(err) && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return err
	}
	name := s.o.Dir
	if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
		name, err = info.Path, info.Details
	}
	return s.damaged(ashlar.E("read metadata store", ashlar.Corrupt, name, err))
}

func (s *Store) damaged(err error) error {
	if s.o.OnDamage != nil {
		s.o.OnDamage(err)
	}
	return err
}

// isDamage classifies an error of the engine while it reads its own files. The engine does not
// mark all damage as such, so every error is damage unless the operating system caused it. A
// missing file is damage, too.
func isDamage(err error) bool {
	var errno syscall.Errno
	return !errors.As(err, &errno) || errno == syscall.ENOENT || errno == syscall.EISDIR || errno == syscall.ENOTDIR
}

// openError describes an error of the engine while it opens dir.
func openError(dir string, err error) error {
	if !isDamage(err) {
		return fmt.Errorf("cannot open metadata store %s: %w", dir, err)
	}
	return ashlar.E("open metadata store", ashlar.Corrupt, dir, err)
}

// readOnly calls f with the database in dir, which it does not change.
func (s *Store) readOnly(dir string, f func(*pebble.DB) error) (err error) {
	defer func() { // the engine panics at some kinds of damage
		if p := recover(); p != nil {
			err = fmt.Errorf("%v", p)
		}
	}()
	o, _ := s.engineOptions()
	o.ReadOnly, o.ErrorIfNotExists = true, true
	o.Logger = engineLog{log: s.log}
	o.Cache = pebble.NewCache(verifyCacheBytes) // cached blocks would hide damage
	defer o.Cache.Unref()
	db, err := pebble.Open(dir, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	return f(db)
}

// verifyCacheBytes is the block cache of a database that is opened read-only.
const verifyCacheBytes = 1 << 20

// checkManifest refuses a database whose manifest is damaged, truncated or
// missing. Opened for writing, the engine would delete the tables that such a
// manifest does not name.
func (s *Store) checkManifest(dir string) error {
	names, err := s.o.FS.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || !slices.ContainsFunc(names, func(n string) bool { return strings.HasSuffix(n, tableSuffix) }) {
		return err
	}
	err = s.readOnly(dir, func(db *pebble.DB) error {
		applied, err := readApplied(db)
		if err != nil {
			return err
		}
		unnamed, err := unnamedTables(s.o.FS, dir, db)
		if err == nil && len(unnamed) > 0 && s.o.MinApplied != nil && applied < s.o.MinApplied() {
			err = fmt.Errorf("the manifest of the metadata store is incomplete: it does not list table %s", unnamed[0])
		}
		return err
	})
	if err != nil {
		return openError(dir, err)
	}
	return nil
}

// Verify reads every block of the checkpoint in dir and checks its checksum. A
// checkpoint that cannot be read in full is an error of kind Corrupt.
func Verify(o Options, dir string) error {
	s := newStore(o)
	if err := s.checkIdentity(dir, false); err != nil {
		return err
	}
	return s.verify(dir)
}

func (s *Store) verify(dir string) error {
	o, _ := s.engineOptions()
	if err := s.readOnly(dir, func(db *pebble.DB) error { return checkBlocks(db, o, dir) }); err != nil {
		var errno syscall.Errno
		if errors.As(err, &errno) && slices.Contains([]syscall.Errno{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.ENOSPC}, errno) {
			return fmt.Errorf("cannot verify metadata store %s: %w", s.o.Dir, err) // a shortage says nothing about the files
		}
		if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
			err = fmt.Errorf("table %s: %w", path.Base(info.Path), info.Details)
		}
		return ashlar.E("verify metadata store", ashlar.Corrupt, s.o.Dir, err)
	}
	return nil
}

// Replace makes the checkpoint in dir the contents of a store that is not open,
// however damaged the store is. A crash leaves the old contents or the new.
func Replace(o Options, dir string) (err error) {
	s := newStore(o)
	lock, err := s.lockDir()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	names, err := s.o.FS.List(s.o.Dir)
	if err != nil {
		return err
	}
	current, _ := s.readCurrent() // it may be damaged, or name a missing directory
	var last uint64
	for _, name := range append(names, current) {
		if n, err := dbNumber(name); err == nil {
			last = max(last, n)
		}
	}
	name := dbName(last + 1)
	if err := s.o.FS.Rename(dir, path.Join(s.o.Dir, name)); err != nil {
		return err
	}
	if err := s.o.FS.SyncDir(s.o.Dir); err != nil {
		return err
	}
	if err := s.writeCurrent(name); err != nil {
		return err
	}
	return vfs.ReplaceFile(s.o.FS, path.Join(s.o.Dir, identityName), s.headerWanted().Encode())
}
