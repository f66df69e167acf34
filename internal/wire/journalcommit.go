package wire

const kindJournalCommit Kind = 113

var _ = registerChange[JournalCommit]()

// JournalCommit is a Journal followed by a Commit, in one log entry (since 0.9.0). The journal may
// only change attributes of the file that is committed. If the leader refuses any part, it applies
// nothing. Answer: Entry.
type JournalCommit struct {
	Journal Journal
	Commit  Commit
}

// Kind implements Message.
func (*JournalCommit) Kind() Kind { return kindJournalCommit }

// Fields implements Message.
func (m *JournalCommit) Fields(c *Codec) {
	m.Journal.Fields(c)
	m.Commit.Fields(c)
}

// Carries reports whether a change may be sent together with the commit.
func (m *Commit) Carries(j *Journaled) bool {
	switch j.Body.(type) {
	case *SetAttr, *SetXattr, *RemoveXattr:
		return j.Inode == m.Inode
	}
	return false
}
