package master

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The more groups small files are spread over, the more each of them costs: its group's
// members are woken for it, and make and sync a directory. So while the files that a
// client writes are small its new ones lie together, namespace.TogetherMax in a group.
// That is less data than one large file has there: it makes no disk fuller than others.
// Large files are spread, for several are written at once.
const (
	// smallFile is the largest of such files, in bytes.
	smallFile = ashlar.RegionSize
	// smallFiles is how many in a row a client has to have written.
	smallFiles = 16
)

// together tells whether new files of an operation's client lie together, and notes which
// were written.
func (l *leaderCore) together(o *wire.Operation) bool {
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	s := l.sessions[o.Session]
	if s == nil {
		return false
	}
	switch m := o.Body.(type) {
	case *wire.Commit:
		s.wrote(m)
	case *wire.JournalCommit:
		s.wrote(&m.Commit)
	case *wire.Commits:
		for k := range m.List {
			s.wrote(&m.List[k])
		}
	}
	return s.small >= smallFiles
}

// wrote notes how large a file is that the client has written. One that it goes on writing, as a
// log, counts once.
func (s *clientSession) wrote(m *wire.Commit) {
	switch {
	case m.Size > smallFile:
		s.small = 0
	case m.Inode != s.written:
		s.small++
	}
	s.written = m.Inode
}
