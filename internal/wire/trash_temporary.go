package wire

import (
	"math"
	"strings"
)

// DeleterOwner is the deleter of a journal or lock file that the process which created it has removed
// again, while nobody listed the directory. A recursive deletion lists it first.
const DeleterOwner uint32 = math.MaxUint32

// DatabaseOf returns the name of the database if name is that of an SQLite journal.
func DatabaseOf(name string) (database string, isJournal bool) {
	for _, suffix := range [...]string{"-journal", "-wal", "-shm"} {
		if database, ok := strings.CutSuffix(name, suffix); ok {
			return database, true
		}
	}
	return "", false
}

// IsLockName reports whether name is a common name of a lock file. Some ordinary files have such names too.
func IsLockName(name string) bool {
	for _, suffix := range [...]string{".lock", ".lck", ".pid", ".swp"} {
		if strings.HasSuffix(name, suffix) {
			return true
		}
	}
	return strings.HasPrefix(name, "~$") || strings.HasPrefix(name, ".~lock.") // Microsoft Office and LibreOffice
}
