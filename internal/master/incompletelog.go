package master

import (
	"errors"
	"io/fs"
	"path"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// incompleteName is an empty file that makes recovery.logIncomplete outlast the process (I-1). It is in
// the log's directory, so it disappears when that log is replaced.
const incompleteName = "INCOMPLETE"

func (m *Master) incompletePath() string { return path.Join(m.cfg.Dir, LogDir, incompleteName) }

// markLogIncomplete records that the log lacks entries that this master has acknowledged.
func (m *Master) markLogIncomplete() {
	m.recovery.setLogIncomplete(true)
	if err := vfs.ReplaceFile(m.cfg.FS, m.incompletePath(), nil); err != nil {
		m.log.Error("cannot record that the Raft log is incomplete; do not restart this node until its master is rebuilt", "err", err)
	}
}

// loadLogIncomplete reads the mark of an earlier process.
func (m *Master) loadLogIncomplete() error {
	_, err := m.cfg.FS.Stat(m.incompletePath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		m.recovery.setLogIncomplete(true)
	}
	return err
}

// clearLogIncomplete removes the mark when the log has matched a leader's.
func (m *Master) clearLogIncomplete() {
	if !m.recovery.isLogIncomplete() {
		return
	}
	m.recovery.setLogIncomplete(false)
	name := m.incompletePath()
	if err := errors.Join(m.cfg.FS.RemoveAll(name), m.cfg.FS.SyncDir(path.Dir(name))); err != nil {
		m.log.Warn("cannot record that the Raft log is complete; after a restart, this master may wait for all other masters", "err", err)
	}
}
