package s3work

import (
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// mountTimeout bounds one step on a mount.
const mountTimeout = 15 * time.Second

// root is the credential of the programs on a mount.
var root = ashlar.Cred{Checked: true}

// Mount is the client library below a FUSE mount. Only one worker may use it, because a mount
// reports a lost metadata change only once.
type Mount struct {
	FS                *file.FS
	Objects, Versions ashlar.Inode // the directories of the buckets
}

// StepOn does one random operation as root on a mount.
func (w *Worker) StepOn(m Mount) {
	ctx, cancel := context.WithTimeout(context.Background(), mountTimeout)
	defer cancel()
	switch key, n := w.current(keyPatterns[0]), w.Rand.IntN(10); {
	case n == 0:
		w.tamper(ctx, m)
	case n < 6 || w.Notes.Full(key):
		w.readFile(ctx, m, key)
	case n < 9:
		w.replaceFile(ctx, m, key)
	default:
		w.removeFile(ctx, m, key)
	}
}

// syncNames waits until the outcome of every buffered metadata change is known.
func (m Mount) syncNames() error { return m.FS.SyncNames(context.Background()) }

func (w *Worker) readFile(ctx context.Context, m Mount, key string) {
	call := w.Notes.Now()
	a, err := m.FS.Lookup(ctx, root, m.Objects, key)
	if errors.Is(err, ashlar.NotExist) {
		w.recordRead(key, 0, call, w.Notes.Now())
		return
	}
	if w.exempt(MountFailed, err != nil) {
		return
	}
	h, err := m.FS.Open(ctx, root, a.Inode, file.Read)
	if w.exempt(MountFailed, err != nil) {
		return // the file may have been replaced since the lookup
	}
	b := make([]byte, a.Size+word)
	n, err := h.ReadAt(ctx, b, 0)
	if w.exempt(MountFailed, errors.Join(err, h.Close(ctx)) != nil) {
		return
	}
	value, err := Identify(b[:n])
	if err != nil {
		w.wrong("%s on a mount: %w", key, err)
		return
	}
	w.recordRead(key, value, call, w.Notes.Now())
}

// writeFile writes and syncs a new file. It returns its name.
func (w *Worker) writeFile(ctx context.Context, m Mount, dir ashlar.Inode, value uint64) (string, error) {
	name := fmt.Sprintf("new-%d", value)
	h, _, err := m.FS.Create(ctx, root, &wire.Make{Parent: dir, Name: name, Mode: 0o666, Exclusive: true}, file.Write)
	if err != nil {
		return "", err
	}
	return name, errors.Join(h.WriteAt(ctx, content(value), 0), h.Sync(ctx, false), h.Close(ctx), m.syncNames())
}

// replaceFile renames a new file over a key. The change is complete when it is synced.
func (w *Worker) replaceFile(ctx context.Context, m Mount, key string) {
	o := history.Op{Kind: history.ObjectPut, Key: key, Value: w.newValue()}
	name, err := w.writeFile(ctx, m, m.Objects, o.Value)
	if w.exempt(MountFailed, err != nil) {
		return
	}
	w.Notes.Begin(&o)
	_, _, err = m.FS.Rename(ctx, root, &wire.Rename{OldParent: m.Objects, OldName: name, NewParent: m.Objects, NewName: key})
	w.endChange(&o, !w.exempt(MountFailed, errors.Join(err, m.syncNames()) != nil))
}

// removeFile unlinks a key. Like a DELETE, it succeeds if the key does not exist.
func (w *Worker) removeFile(ctx context.Context, m Mount, key string) {
	o := history.Op{Kind: history.ObjectPut, Key: key}
	w.Notes.Begin(&o)
	_, err := m.FS.Remove(ctx, root, m.Objects, key, false)
	w.endChange(&o, !w.exempt(MountFailed, m.syncNames() != nil || err != nil && !errors.Is(err, ashlar.NotExist)))
}

// tamper tries to change a locked version. Every attempt must fail.
func (w *Worker) tamper(ctx context.Context, m Mount) {
	dirName, name := path.Dir(sealedKey), path.Base(sealedKey)
	dir, err := m.FS.Lookup(ctx, root, m.Versions, dirName)
	if w.exempt(MountFailed, err != nil) {
		return
	}
	a, err := m.FS.Lookup(ctx, root, dir.Inode, name)
	if w.exempt(MountFailed, err != nil) {
		return
	}
	rename := func(parent ashlar.Inode, from, to string) error {
		_, _, err := m.FS.Rename(ctx, root, &wire.Rename{OldParent: parent, OldName: from, NewParent: parent, NewName: to})
		return err
	}
	ways := []string{"unlink", "rename", "rename the directory of", "replace", "truncate", "overwrite"}
	way := ways[w.Rand.IntN(len(ways))]
	switch way {
	case "unlink":
		_, err = m.FS.Remove(ctx, root, dir.Inode, name, false)
	case "rename":
		err = rename(dir.Inode, name, "moved")
	case "rename the directory of":
		err = rename(m.Versions, dirName, "moved")
	case "replace":
		var from string
		if from, err = w.writeFile(ctx, m, dir.Inode, w.valueOfSize(word)); err == nil {
			err = rename(dir.Inode, from, name)
		}
	case "truncate":
		_, err = m.FS.SetAttr(ctx, root, &wire.SetAttr{Inode: a.Inode, Valid: wire.SetSize})
	case "overwrite":
		var h *file.Handle
		if h, err = m.FS.Open(ctx, root, a.Inode, file.Write); err == nil {
			err = errors.Join(h.WriteAt(ctx, make([]byte, word), 0), h.Sync(ctx, false), h.Close(ctx))
		}
	}
	if errors.Join(err, m.syncNames()) == nil {
		w.wrong("root on a mount could %s the locked object %s", way, sealedKey)
	}
}
