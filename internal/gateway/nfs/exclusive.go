package nfs

import (
	"crypto/sha256"
	"encoding/binary"
	"time"

	"github.com/ashlarfs/ashlar"
)

// An exclusive create stores its verifier with the new file, so that any gateway recognizes a
// retry (RFC 8881, 18.16.3). A server that overwrites the file's times with the verifier must tell
// the client to reset them, which costs a SETATTR and a second commit. So only the lowest bits of
// the times hold the verifier, as a hash, and the times need no reset.
const (
	// atimeBits makes the access time up to 67 ms early.
	atimeBits = 26
	// mtimeBits makes the modification time up to 0.26 ms late, which is less than a commit takes.
	mtimeBits = 18
	// timesOffMax is how far a new file's modification time may be from its creation time. A
	// gateway corrects its clock only if that differs from the leader's by more than a second.
	timesOffMax = 2 * time.Second
)

// createVerifier identifies an exclusive create, also when the client repeats it.
type createVerifier [verifierBytes]byte

// times returns the times of a file that is created now.
func (v createVerifier) times(now int64) (atime, mtime int64) {
	sum := sha256.Sum256(v[:])
	hash := int64(binary.BigEndian.Uint64(sum[:]))
	return now - (now-hash)&(1<<atimeBits-1), now + (hash>>atimeBits-now)&(1<<mtimeBits-1)
}

// created reports whether a file was created with the verifier, and has kept its times since.
func (v createVerifier) created(a *ashlar.Attr) bool {
	if a.Type != ashlar.TypeFile {
		return false
	}
	atime, _ := v.times(a.Atime)
	_, mtime := v.times(a.Mtime)
	return a.Atime == atime && a.Mtime == mtime
}

// timesToReset returns the attributes that the client must set after it has created the current
// file. There are none unless a gateway with a wrong clock has created the file.
func (c *request) timesToReset(o *creation) bitmap {
	if !o.exclusive() {
		return bitmap{}
	}
	if a, st := c.attr(&c.cur); st == ok && time.Duration(a.Mtime-a.Btime).Abs() <= timesOffMax {
		return bitmap{}
	}
	return bitsOf(attrAccessed, attrModified)
}
