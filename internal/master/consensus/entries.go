package consensus

import (
	"fmt"
	"path"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/ashlarfs/ashlar/internal/master/consensus/wal"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// EntriesAfter returns the entries that follow index in the log of a stopped member. It includes the entries that
// the member does not know to be committed, and omits the content of changes of the membership.
func EntriesAfter(fsys vfs.FS, dir string, index uint64) ([]Entry, error) {
	st, err := wal.Read(fsys, path.Join(dir, logDir))
	if err != nil {
		return nil, logError(err)
	}
	if p := st.Pending; p != nil && index == p.Index && !holds(st, p) {
		return nil, nil // a checkpoint has replaced the log
	}
	if max(index, bootstrapIndex) < st.Mark.Index {
		return nil, fmt.Errorf("%w: the metadata store is at entry %d, but the log begins at entry %d", ErrStateLost, index, st.Mark.Index+1)
	}
	entries, err := st.Index.ReadAll(max(index, st.Mark.Index)+1, st.Last+1)
	if err != nil {
		return nil, logError(err)
	}
	return exportEntries(entries), nil
}

// Committed returns about maxBytes of the entries from lo to hi, which the caller knows to be committed.
// The result is empty if this member no longer has the entry lo, or cannot read it.
func (n *Node) Committed(lo, hi, maxBytes uint64) []Entry {
	last, _ := n.storage.LastIndex() // a MemoryStorage returns no error
	if hi = min(hi, last); lo > hi {
		return nil
	}
	entries, err := n.storage.tail.Entries(lo, hi+1, maxBytes)
	if err != nil {
		entries, _ = n.storage.disk.Read(lo, hi+1, maxBytes)
	}
	return exportEntries(entries)
}

func exportEntries(entries []*raftpb.Entry) (out []Entry) {
	for _, e := range entries {
		entry := Entry{Index: e.GetIndex(), Term: e.GetTerm()}
		if e.GetType() == raftpb.EntryNormal && len(e.Data) > 0 {
			entry.Data = e.Data
		}
		out = append(out, entry)
	}
	return out
}
