package clientstate

import (
	"encoding/binary"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
)

// A client repeats its uncommitted writes if COMMIT returns another write verifier than WRITE did.
// A failure changes the verifier of its own file only. A file's verifier never returns to an
// earlier value.

const (
	// failedFilesMax is how many files of a client have a verifier of their own.
	failedFilesMax = 4096
	// failedTicks is for how long after the last failure they keep it: five minutes. The protocol
	// expects one verifier per server (RFC 8881, 18.32.3), so a client may compare two files' verifiers.
	failedTicks = 5 * Ticks
)

// verifiers is the state of a client's write verifiers. Manager.mu guards it.
type verifiers struct {
	common uint32
	failed map[ashlar.Inode]uint32 // the files that do not use common
	age    int                     // ticks since the last failure
}

// watched is an open handle, and the number of its failures that the verifier reflects.
type watched struct {
	h    *file.Handle
	told uint64
}

// Verifier returns the write verifier of a handle's file. The handle must be in use. The verifier changes as soon as
// any handle of the file reports a failure to any call.
func (rec *Record) Verifier(h *file.Handle) (v [8]byte) {
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	rec.noteFailures(rec.files[h.Inode()])
	n, failed := rec.verifiers.failed[h.Inode()]
	if !failed {
		n = rec.verifiers.common
	}
	binary.BigEndian.PutUint32(v[:], uint32(rec.term.session))
	binary.BigEndian.PutUint32(v[4:], n+h.PowerLosses()) // a power loss is reported to only one of the writers
	return v
}

// Unwritten changes the verifier of a file that is in use, because writes to it may be lost.
func (rec *Record) Unwritten(ino ashlar.Inode) {
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	if rec.files[ino] != nil {
		rec.changeVerifier(ino)
	}
}

// watch makes the failures that a new handle reports change its file's verifier.
func (rec *Record) watch(f *handles, h *file.Handle) {
	rec.manager.mu.Lock()
	defer rec.manager.mu.Unlock()
	f.watched = append(f.watched, watched{h, h.ReportedErrors()})
}

// noteFailures changes a file's verifier if a handle has reported a new failure. Manager.mu must be held.
func (rec *Record) noteFailures(f *handles) {
	for i := range f.watched {
		if w, told := &f.watched[i], f.watched[i].h.ReportedErrors(); told != w.told {
			w.told = told
			rec.changeVerifier(f.ino)
		}
	}
}

// changeVerifier gives a file a new verifier. Manager.mu must be held.
func (rec *Record) changeVerifier(ino ashlar.Inode) {
	v := &rec.verifiers
	if len(v.failed) >= failedFilesMax {
		rec.resetVerifiers()
		return
	}
	if v.failed == nil {
		v.failed = map[ashlar.Inode]uint32{}
	}
	v.failed[ino], v.age = rec.manager.verifiers.Add(1), 0
}

// ageVerifiers handles a tick. Manager.mu must be held.
func (rec *Record) ageVerifiers() {
	if rec.verifiers.age++; len(rec.verifiers.failed) > 0 && rec.verifiers.age > failedTicks {
		rec.resetVerifiers()
	}
}

// resetVerifiers gives all files the same new verifier.
func (rec *Record) resetVerifiers() { rec.verifiers = verifiers{common: rec.manager.verifiers.Add(1)} }
