package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus/wal"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// ExportCheckpoint makes a checkpoint for a stopped member and gives its stream
// to send. Any member can export one. It returns Busy while another checkpoint
// is on its way to that member.
func (n *Node) ExportCheckpoint(ctx context.Context, to uint64, send func(io.Reader) error) error {
	var term uint64
	if err := n.do(ctx, func() { term = n.rn.BasicStatus().GetTerm() }); err != nil {
		return err
	}
	if !n.beginSending(to) {
		return ashlar.E("send checkpoint", ashlar.Busy, "", errors.New("another transfer of a metadata checkpoint is in progress"))
	}
	err := n.makeAndSend(to, term, send)
	n.endSending(to, err == nil, false)
	return err
}

// Checkpoint is an exported checkpoint that a stopped member has received.
type Checkpoint struct {
	Member uint64 // that it was made for
	meta   meta
}

// ImportCheckpoint reads the stream of ExportCheckpoint into dir, durably.
func ImportCheckpoint(fsys vfs.FS, dir string, cluster ashlar.ClusterID, r io.Reader) (*Checkpoint, error) {
	m, members, err := readCheckpoint(r, fsys, dir, cluster)
	if err != nil {
		return nil, err
	}
	if _, ok := members.find(m.to); !ok {
		return nil, ashlar.E("read checkpoint", ashlar.NotReady, "", errors.New("the metadata checkpoint is too old: it was created before this master joined the cluster"))
	}
	return &Checkpoint{Member: m.to, meta: m}, nil
}

func (cp *Checkpoint) mark() *wal.Mark {
	return &wal.Mark{Index: cp.meta.index, Term: cp.meta.term, Data: cp.meta.members}
}

// KeepLog prepares the intact log of a stopped member for a state machine that
// the caller then replaces by the checkpoint. Term and vote are kept, and so
// are the entries that follow the checkpoint.
func (cp *Checkpoint) KeepLog(c Config) (err error) {
	l, st, err := wal.Open(c.logOptions())
	if err != nil {
		return logError(err)
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	switch {
	case st.Empty:
		return fmt.Errorf("%w: the log files are missing", ErrLogLost)
	case cp.meta.index < st.Mark.Index:
		return fmt.Errorf("the metadata checkpoint is too old: it ends at entry %d, before the start of the Raft log at entry %d", cp.meta.index, st.Mark.Index)
	case holds(st, cp.mark()):
		return nil
	}
	if st.Hard.Term < cp.meta.term {
		st.Hard.Term, st.Hard.Vote = cp.meta.term, 0
	}
	return l.Append(wal.Batch{Hard: &st.Hard, Pending: cp.mark()}) // the next start completes it
}

// ReplaceLog gives a stopped member a log that begins at the checkpoint, and
// calls replaceState while the member has no log. A crash in between leaves the
// log missing. The sender must have committed an entry of the checkpoint after
// the member stopped: only then is it safe to forget votes and acknowledgements.
func (cp *Checkpoint) ReplaceLog(c Config, replaceState func() error) error {
	dir, parent := c.Dir, path.Dir(c.Dir)
	old, next := dir+".old", dir+".new"
	if err := errors.Join(c.FS.RemoveAll(old), c.FS.RemoveAll(next)); err != nil {
		return err
	}
	c.ID, c.Dir = cp.Member, next
	l, _, err := wal.Open(c.logOptions())
	if err != nil {
		return err
	}
	hard := &wal.Hard{Term: cp.meta.leaderTerm, Vote: cp.meta.from, Commit: cp.meta.index}
	if err := errors.Join(l.Append(wal.Batch{Hard: hard, Mark: cp.mark()}), l.Close()); err != nil {
		return err
	}
	if err := writeIdentity(&c, c.unusedIncarnation()); err != nil {
		return err
	}
	if err := c.FS.Rename(dir, old); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := c.FS.SyncDir(parent); err != nil {
		return err
	}
	if err := replaceState(); err != nil {
		return err
	}
	if err := c.FS.Rename(next, dir); err != nil {
		return err
	}
	return errors.Join(c.FS.SyncDir(parent), c.FS.RemoveAll(old))
}

// LogStart returns the index above which the log of a stopped member begins.
func LogStart(fsys vfs.FS, dir string) (uint64, error) {
	st, err := wal.Read(fsys, path.Join(dir, logDir))
	if err != nil {
		return 0, logError(err)
	}
	if st.Mark.Index == bootstrapIndex {
		return 0, nil // an empty state machine replays it all
	}
	return st.Mark.Index, nil
}

// HasLog tells whether a member's directory holds any segment of a log.
func HasLog(fsys vfs.FS, dir string) (bool, error) {
	names, err := fsys.List(path.Join(dir, logDir))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	for _, name := range names {
		if path.Ext(name) == ".wal" {
			return true, nil
		}
	}
	return false, err
}

// logError marks damage that reading the log has found as ErrLogLost.
func logError(err error) error {
	if errors.Is(err, ashlar.Corrupt) || errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", ErrLogLost, err)
	}
	return err
}
