package wire

import "github.com/ashlarfs/ashlar"

// ReclaimLocks asks for the locks of a file that the client held in the expired session From. All
// are granted if no lock of the file was granted since that session's locks were released;
// otherwise none is. With an empty Held it only asks that question. The error is Busy until they
// are released. Answer: LockReply, without an entry. Masters of 2b1f72a do not know it.
//
//wire:message 223 change
type ReclaimLocks struct {
	Inode ashlar.Inode
	From  ashlar.SessionID
	Held  []OwnerLocks `wire:"DelegatedMax"`
}

// Exclusive reports whether any of the locks is exclusive.
func (m *ReclaimLocks) Exclusive() bool {
	for _, o := range m.Held {
		if o.Ranges.Exclusive(0, LockEnd) {
			return true
		}
	}
	return false
}
