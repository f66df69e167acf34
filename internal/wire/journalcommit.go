package wire

// JournalCommit is a Journal followed by a Commit, in one log entry (since 0.9.0). The journal may
// only change attributes of the file that is committed. If the leader refuses any part, it applies
// nothing. Answer: Entry.
//
//wire:message 113 change
type JournalCommit struct {
	Journal Journal
	Commit  Commit
}

// Carries reports whether a change may be sent together with the commit.
func (m *Commit) Carries(j *Journaled) bool {
	switch j.Body.(type) {
	case *SetAttr, *SetXattr, *RemoveXattr:
		return j.Inode == m.Inode
	}
	return false
}
