package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	withSmallFiles = "small-files" // mounts save small files with the calls that Samba makes
	// smallFilesMax is how many such files a directory gets.
	smallFilesMax = 6
)

// saveSmallFiles saves files in a new directory as Samba does. The attributes and the size of each
// go to the masters in one operation, while its data is synced. A file whose close has succeeded
// must have its data, mode and extended attribute in every other session.
func (w *worker) saveSmallFiles() {
	w.linger(unmountPause)
	ctx, cancel := context.WithTimeout(context.Background(), hardTimeout)
	defer cancel()
	v := w.ownMount(ctx)
	if v == nil {
		return
	}
	cred := ashlar.Cred{Checked: true}
	dir, err := v.fs.Make(ctx, cred, &wire.Make{Parent: w.c.archive, Name: fmt.Sprintf("share%d", w.value()), Type: ashlar.TypeDir, Mode: 0o777, Exclusive: true})
	if tolerate(err) {
		return
	}
	var saved []*item
	for range 1 + w.rng.IntN(smallFilesMax) {
		it := &item{name: fmt.Sprintf("small%d", w.value()), dir: dir.Inode, offsets: []uint64{0}, blocks: [][]byte{blockOf(w.value())}, frozen: true}
		err := w.saveSmallFile(ctx, v.fs, it, saved)
		w.c.trace.add("client %d saves %s: %v", w.id, it.name, err)
		if tolerate(err) {
			break
		}
		saved = append(saved, w.c.expect(it))
	}
	for _, it := range saved {
		w.checkSmallAttributes(ctx, it)
	}
}

func (w *worker) saveSmallFile(ctx context.Context, fs *file.FS, it *item, earlier []*item) error {
	cred := ashlar.Cred{Checked: true}
	list, err := fs.Readdir(ctx, cred, &wire.Readdir{Inode: it.dir, Limit: wire.ReaddirMax})
	if err != nil {
		return err
	}
	if !slices.EqualFunc(list.Entries, earlier, func(e wire.DirEntry, it *item) bool { return e.Name == it.name && e.Inode == it.inode }) {
		w.wrong("the directory of %s lists %+v at %v, but %d files were saved in it", it.name, list.Entries, w.c.trace.Now(), len(earlier))
	}
	h, _, err := fs.Create(ctx, cred, &wire.Make{Parent: it.dir, Name: it.name, Mode: 0o600, Exclusive: true}, file.Read|file.Write)
	if err != nil {
		return err
	}
	it.inode = h.Inode()
	if err := fs.SyncNamesOf(ctx, it.dir); err != nil {
		return errors.Join(err, h.Close(ctx))
	}
	err = fs.SetXattr(ctx, cred, it.inode, "user.name", []byte(it.name), 0)
	_, modeErr := fs.SetAttr(ctx, cred, &wire.SetAttr{Inode: it.inode, Valid: wire.SetMode, Mode: 0o644})
	lock, lockErr := h.TestLock(ctx, wire.Lock{Class: wire.LockOFD, Type: wire.Exclusive, Owner: 1, End: wire.LockEnd})
	if lockErr == nil && lock.Found {
		w.wrong("the new file %s has the lock %+v at %v", it.name, lock.Lock, w.c.trace.Now())
	}
	return errors.Join(err, modeErr, lockErr, h.WriteAt(ctx, it.blocks[0], 0), h.Sync(ctx, false), h.Close(ctx))
}

// checkSmallAttributes reads the attributes of a saved file in another session.
func (w *worker) checkSmallAttributes(ctx context.Context, it *item) {
	cred := ashlar.Cred{Checked: true}
	var e wire.Entry
	if w.conn.Do(ctx, cred, &wire.GetAttr{Inode: it.inode}, &e) == nil && e.Attr.Mode != 0o644 {
		w.wrong("%s has the mode %o at %v", it.name, e.Attr.Mode, w.c.trace.Now())
	}
	var x wire.XattrReply
	err := w.conn.Do(ctx, cred, &wire.GetXattr{Inode: it.inode, Name: "user.name"}, &x)
	if errors.Is(err, ashlar.NoAttr) || err == nil && !bytes.Equal(x.Value, []byte(it.name)) {
		w.wrong("%s has the extended attribute %q at %v: %v", it.name, x.Value, w.c.trace.Now(), err)
	}
}
