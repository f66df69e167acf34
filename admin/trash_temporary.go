package admin

import (
	"path"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// An old lock file blocks its program, and an old journal makes SQLite undo a committed transaction.
// This file finds such files, so that a restore leaves them in the trash.

// lockFileAge is the age below which a file counts as short-lived.
const lockFileAge = time.Minute

func isJournal(e *wire.Removal) bool {
	_, ok := wire.DatabaseOf(e.Path)
	return ok && e.Type == ashlar.TypeFile
}

// isLockFile reports whether a file has two of three signs: it was empty, short-lived, or named like a lock file.
func isLockFile(e *wire.Removal) bool {
	empty, shortLived := e.Size == 0, time.Duration(e.Removed-e.Created) < lockFileAge
	return e.Type == ashlar.TypeFile && (empty && shortLived || (empty || shortLived) && wire.IsLockName(path.Base(e.Path)))
}

func hasTemporaryName(e *wire.Removal) bool {
	return isJournal(e) || wire.IsLockName(path.Base(e.Path))
}

// isTemporary implements [TrashEntry.Temporary].
func isTemporary(e *wire.Removal) bool {
	return hasTemporaryName(e) || isRemovedByOwner(e) || strings.Contains(e.Path, "/"+wire.CloneTempPrefix) || strings.Contains(e.Path, "/"+wire.RestoreTempPrefix)
}

// isRemovedByOwner reports whether a program has removed its own journal or lock file.
func isRemovedByOwner(e *wire.Removal) bool {
	return e.Deleter == wire.DeleterOwner && (isJournal(e) || isLockFile(e))
}

// temporaryFiles returns the journals that were removed without their database, and the lock files that
// were removed without any other file.
func (t timeline) temporaryFiles() (files []*wire.Removal) {
	for start, n := 0, 1; start < len(t.removals); n++ {
		if n == len(t.removals) || !t.follows(n, pauseMin) || deleterOf(t.removals[n]) != deleterOf(t.removals[start]) {
			files, start = append(files, temporaryInBurst(t.removals[start:n])...), n
		}
	}
	return files
}

func temporaryInBurst(burst []*wire.Removal) []*wire.Removal {
	others := map[string]bool{}
	for _, e := range burst {
		if !isJournal(e) && !isLockFile(e) {
			others[e.Path] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(burst), func(e *wire.Removal) bool {
		if database, _ := wire.DatabaseOf(e.Path); isJournal(e) {
			return others[database]
		}
		return len(others) > 0
	})
}
