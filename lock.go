package ashlar

// LockMode is the mode of a named lock. The six modes are the standard modes of a distributed lock
// manager (DLM). The numeric values are part of the stored format.
type LockMode uint8

// The modes of named locks. Two clients can hold a lock at the same time only if their modes are
// compatible:
//
//	     NL  CR  CW  PR  PW  EX
//	NL   yes yes yes yes yes yes
//	CR   yes yes yes yes yes no
//	CW   yes yes yes no  no  no
//	PR   yes yes no  yes no  no
//	PW   yes yes no  no  no  no
//	EX   yes no  no  no  no  no
const (
	LockNone LockMode = 0 // not held
	LockNL   LockMode = 1 // null: excludes no other mode
	LockCR   LockMode = 2 // concurrent read
	LockCW   LockMode = 3 // concurrent write
	LockPR   LockMode = 4 // protected read
	LockPW   LockMode = 5 // protected write
	LockEX   LockMode = 6 // exclusive
)

var lockModeNames = [...]string{"none", "NL", "CR", "CW", "PR", "PW", "EX"}

// String returns the name of the mode, such as "EX".
func (m LockMode) String() string {
	if int(m) < len(lockModeNames) {
		return lockModeNames[m]
	}
	return "unknown"
}

// ParseLockMode returns the mode with the given name, and reports whether there is one.
func ParseLockMode(s string) (LockMode, bool) {
	for m := LockNL; m <= LockEX; m++ {
		if lockModeNames[m] == s {
			return m, true
		}
	}
	return LockNone, false
}

// LockClass is the kind of a file lock. The numeric values are part of the stored format.
type LockClass uint8

// The classes of file locks.
const (
	LockPOSIX LockClass = 1 // fcntl(F_SETLK), owned by a process
	LockOFD   LockClass = 2 // fcntl(F_OFD_SETLK), owned by an open file description
	LockFlock LockClass = 3 // flock(2) on the whole file, owned by an open file description
)

// String returns "posix", "ofd" or "flock".
func (c LockClass) String() string {
	switch c {
	case LockPOSIX:
		return "posix"
	case LockOFD:
		return "ofd"
	case LockFlock:
		return "flock"
	}
	return "unknown"
}

// Meets reports whether locks of two classes can conflict. As on Linux, LockFlock conflicts only
// with itself.
func (c LockClass) Meets(d LockClass) bool { return (c == LockFlock) == (d == LockFlock) }

// LockType says whether a byte range is locked shared or exclusively. The numeric values are part
// of the stored format.
type LockType uint8

// The types of file locks.
const (
	LockUnlocked  LockType = 0 // not locked (F_UNLCK)
	LockShared    LockType = 1 // read lock (F_RDLCK)
	LockExclusive LockType = 2 // write lock (F_WRLCK)
)

// String returns "unlocked", "shared" or "exclusive".
func (t LockType) String() string {
	switch t {
	case LockUnlocked:
		return "unlocked"
	case LockShared:
		return "shared"
	case LockExclusive:
		return "exclusive"
	}
	return "unknown"
}

// LockEnd is the last byte that a lock can cover. A lock that ends at LockEnd extends to the end of
// the file, even if the file grows.
const LockEnd = 1<<63 - 1

// FileLock is a lock on a byte range of a file.
type FileLock struct {
	Inode Inode     // the file
	Class LockClass // the system call that took the lock
	Type  LockType  // shared or exclusive
	Owner uint64    // identifies the owner within its session; its locks of one class never conflict
	Start uint64    // first byte
	End   uint64    // last byte
	PID   uint32    // reported by F_GETLK, and not used otherwise
}

// LockStatus describes a lock that is held or awaited. It is a named lock if Name is set, and a
// file lock otherwise.
type LockStatus struct {
	Name  string   `json:",omitempty"` // name of a named lock
	Mode  LockMode `json:",omitempty"` // mode of a named lock
	Value []byte   `json:",omitempty"` // value block of a named lock
	Valid bool     `json:",omitempty"` // the value block is valid

	Path string   `json:",omitempty"` // VOLUME:/path of the locked file; empty if the file was removed
	Lock FileLock // the file lock

	Waiting bool      // the lock is not granted yet
	Session SessionID // session that holds or awaits the lock
	Client  string    // name of the session: host and mount point, or host and process
	Holder  uint64    `json:",omitempty"` // identifies the holder of a named lock within its session
	Since   int64     // Unix nanoseconds on the masters' clock
}
