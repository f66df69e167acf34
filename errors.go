package ashlar

import (
	"errors"
	"strconv"
)

// Kind classifies an error. Test for a kind with [errors.Is], or get it with [KindOf]. The numeric
// values are part of the network protocol, so they are never reordered or removed.
type Kind uint16

// The kinds of error. A comment names the corresponding errno where there is one.
const (
	Other           Kind = iota // the error has no kind
	Invalid                     // an argument is invalid (EINVAL)
	NotExist                    // the object does not exist (ENOENT)
	Exist                       // the object already exists (EEXIST)
	NotDir                      // a directory was expected (ENOTDIR)
	IsDir                       // the operation does not apply to a directory (EISDIR)
	NotEmpty                    // the directory, volume or image is not empty (ENOTEMPTY)
	Permission                  // the file's permissions or the key's rights deny access (EACCES)
	NotOwner                    // only the owner or root may do this (EPERM)
	NameTooLong                 // a name or path is too long (ENAMETOOLONG)
	TooManyLinks                // the link count has reached its limit (EMLINK)
	NoSpace                     // there is no free space for new data (ENOSPC)
	Quota                       // a quota is exceeded (EDQUOT)
	TooBig                      // a size or count exceeds its limit (EFBIG, E2BIG)
	NoAttr                      // the extended attribute does not exist (ENODATA)
	Range                       // a result does not fit the buffer, or an offset is out of range (ERANGE)
	Stale                       // the inode was deleted or replaced (ESTALE)
	CrossVolume                 // source and destination are in different volumes, pools or quotas (EXDEV)
	Loop                        // a directory would become its own ancestor (EINVAL)
	Busy                        // the object is in use (EBUSY)
	Unsupported                 // the operation is not supported (EOPNOTSUPP)
	IO                          // a disk or another input or output failed (EIO)
	NotLeader                   // the master is not the leader; clients retry with another master
	NotReady                    // the server cannot serve the request yet; clients retry
	WrongEpoch                  // the placement group has a different epoch; clients retry
	WrongGeneration             // the object has a different generation
	NoLease                     // the server's lease has expired; clients retry
	NoSession                   // the session is unknown, has expired or is fenced
	OutcomeUnknown              // it is no longer known whether a retried request took effect
	Overloaded                  // a queue is full; clients retry after a pause
	Unreachable                 // there is no connection to the server; clients retry
	Timeout                     // no reply arrived in time
	Auth                        // authentication failed
	Version                     // a protocol version, format or feature is not supported
	WrongCluster                // the peer or file belongs to another cluster or History
	Corrupt                     // data is damaged or malformed, as when a checksum does not match
	Fenced                      // a newer incarnation has replaced this one
	Canceled                    // the caller canceled the request
	TooManySymlinks             // a path has too many levels of symbolic links (ELOOP)
	ReadOnly                    // the volume, image or key is read-only (EROFS)
	Deadlock                    // waiting for the lock would deadlock (EDEADLK)
	NoLocks                     // a limit on locks is reached (ENOLCK)
	Conflict                    // another client changed the object; read it again and retry
	kindEnd
)

var kindText = [...]string{
	Other: "error", Invalid: "invalid argument", NotExist: "does not exist", Exist: "already exists",
	NotDir: "not a directory", IsDir: "is a directory", NotEmpty: "not empty",
	Permission: "permission denied", NotOwner: "operation not permitted", NameTooLong: "name too long",
	TooManyLinks: "too many links", NoSpace: "no space left", Quota: "quota exceeded", TooBig: "too large",
	NoAttr: "no such attribute", Range: "result too large", Stale: "stale handle",
	CrossVolume: "crosses volumes", Loop: "would make a loop", Busy: "busy", Unsupported: "not supported",
	IO: "input/output error", NotLeader: "not the leader", NotReady: "not ready",
	WrongEpoch: "wrong epoch", WrongGeneration: "wrong generation", NoLease: "lease is over",
	NoSession: "session is gone", OutcomeUnknown: "outcome unknown", Overloaded: "overloaded",
	Unreachable: "unreachable", Timeout: "timed out", Auth: "authentication failed",
	Version: "version not supported", WrongCluster: "another cluster", Corrupt: "corrupt",
	Fenced: "replaced by a newer incarnation", Canceled: "canceled", TooManySymlinks: "too many symbolic links",
	ReadOnly: "read-only", Deadlock: "deadlock", NoLocks: "no locks available",
	Conflict: "changed meanwhile",
}

// String returns a short description of the kind, such as "does not exist".
func (k Kind) String() string {
	if int(k) < len(kindText) && kindText[k] != "" {
		return kindText[k]
	}
	return "error kind " + strconv.Itoa(int(k))
}

// Error implements the error interface, so that a Kind can be the target of [errors.Is]. For
// example: errors.Is(err, ashlar.NotExist).
func (k Kind) Error() string { return k.String() }

// Error describes a failed operation. Op, Subject and Err are optional.
type Error struct {
	Op      string // the operation, such as "write" or "lookup"
	Kind    Kind   // the class of the error
	Subject string // the object of the operation, such as "/etc" or "pg 7"
	Err     error  // the cause
}

// E returns an [Error] with the given fields. The detail may be nil.
func E(op string, kind Kind, subject string, detail error) *Error {
	return &Error{Op: op, Kind: kind, Subject: subject, Err: detail}
}

// Error formats the error as "op subject: kind: detail" and omits empty parts.
func (e *Error) Error() string {
	s := e.Op
	if e.Subject != "" {
		if s != "" {
			s += " "
		}
		s += Printable(e.Subject)
	}
	if s != "" {
		s += ": "
	}
	s += e.Kind.String()
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	return s
}

// Unwrap returns the cause, Err.
func (e *Error) Unwrap() error { return e.Err }

// Is reports whether target is the [Kind] of e.
func (e *Error) Is(target error) bool {
	k, ok := target.(Kind)
	return ok && k == e.Kind
}

// KindOf returns the kind of the first [Error] in the chain of err, or else the first [Kind] in the
// chain. It returns [Other] if there is neither or if err is nil.
func KindOf(err error) Kind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	if k, ok := errors.AsType[Kind](err); ok {
		return k
	}
	return Other
}

// Retryable reports whether errors of this kind are temporary. A client should retry such a request
// later or with another server instead of reporting the error.
func (k Kind) Retryable() bool {
	switch k {
	case NotLeader, NotReady, WrongEpoch, NoLease, Overloaded, Unreachable, Timeout:
		return true
	}
	return false
}
