package sim

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A tree is snapshotted while its files and directories are renamed. Nothing is made, written
// or removed in it, so a snapshot that succeeds has every file.

const (
	homeName    = "home"
	homeDirs    = 3
	homeFiles   = 2 // in each directory
	treePause   = 8 * time.Second
	renameDelay = 20 * time.Millisecond // the longest, from the start of a snapshot
)

// home is the tree. A rename keeps the part of a name before the first dot.
type home struct {
	top   ashlar.Inode
	files map[string]*item // by that part
}

// treeEntry is a name in a directory.
type treeEntry struct {
	dir ashlar.Inode
	wire.DirEntry
}

func (e *treeEntry) stem() string {
	stem, _, _ := strings.Cut(e.Name, ".")
	return stem
}

// makeHome makes the tree.
func (r *run) makeHome(ctx context.Context) (err error) {
	h, w := &r.c.home, r.admin.workers[0]
	if h.top, err = r.makeDir(ctx, r.c.volume.Root, homeName); err != nil {
		return err
	}
	v, err := w.mount(ctx, homeName)
	if err != nil {
		return err
	}
	defer disconnect(v.client)
	h.files = map[string]*item{}
	for d := range homeDirs {
		dir, err := r.makeDir(ctx, h.top, fmt.Sprintf("dir%d", d))
		if err != nil {
			return err
		}
		for range homeFiles {
			it, err := w.writeFile(ctx, v.fs, dir, fmt.Sprintf("file%d", len(h.files)), true)
			if err != nil {
				return err
			}
			it.dir = 0 // its name changes
			h.files[it.name] = r.c.expect(it)
		}
	}
	return nil
}

// listTree returns all names below a directory.
func (w *worker) listTree(ctx context.Context, dir ashlar.Inode) (out []treeEntry, err error) {
	var r wire.ReaddirReply
	if err := w.conn.Do(ctx, ashlar.Cred{Checked: true}, &wire.Readdir{Inode: dir, Limit: 100}, &r); err != nil {
		return nil, err
	}
	for _, e := range r.Entries {
		if out = append(out, treeEntry{dir, e}); e.Type == ashlar.TypeDir {
			below, err := w.listTree(ctx, e.Inode)
			if err != nil {
				return nil, err
			}
			out = append(out, below...)
		}
	}
	return out, nil
}

// snapshotTree takes a snapshot of the tree during some renames, and checks it.
func (w *worker) snapshotTree() {
	w.linger(treePause)
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	entries, err := w.listTree(ctx, w.c.home.top)
	if tolerate(err) {
		return
	}
	name := fmt.Sprintf("tree%d", w.value())
	err = w.command(ctx, func(ctx context.Context, _ *sdk.Client, v *sdk.Volume) error {
		renamed := make(chan struct{})
		go func() {
			defer close(renamed)
			w.linger(renameDelay >> w.rng.IntN(5))
			for _, i := range w.rng.Perm(len(entries))[:1+w.rng.IntN(len(entries))] {
				w.renameOne(ctx, entries[i], entries)
			}
		}()
		err := v.Snapshot(homeName, name, nil)
		if <-renamed; err != nil {
			return err
		}
		keep := w.rng.IntN(3) == 0
		if err := w.checkTree(ctx, name, keep); err != nil || keep {
			return err
		}
		return v.RemoveAll(name)
	})
	tolerate(err)
	w.c.trace.add("client %d snapshots the tree as %s: %v", w.id, name, err)
}

// renameOne gives a file or directory another name, and may move a file to another directory.
func (w *worker) renameOne(ctx context.Context, e treeEntry, entries []treeEntry) {
	m := &wire.Rename{OldParent: e.dir, OldName: e.Name, NewParent: e.dir, NewName: fmt.Sprintf("%s.%d", e.stem(), w.value())}
	if e.Type == ashlar.TypeFile {
		m.NewParent = entries[w.rng.IntN(len(entries))].dir
	}
	err := w.conn.Do(ctx, ashlar.Cred{Checked: true}, m, &wire.Entry{})
	tolerate(err)
	w.c.trace.add("client %d renames %s to %s: %v", w.id, m.OldName, m.NewName, err)
}

// checkTree checks that a snapshot has every file. The oracle keeps the files of a snapshot that stays.
func (w *worker) checkTree(ctx context.Context, name string, keep bool) error {
	var top wire.Entry
	err := w.conn.Do(ctx, ashlar.Cred{Checked: true}, &wire.Lookup{Parent: w.c.volume.Root, Name: name}, &top)
	if errors.Is(err, ashlar.NotExist) {
		w.wrong("snapshot %s was acknowledged and does not exist", name)
	}
	if err != nil {
		return err
	}
	entries, err := w.listTree(ctx, top.Attr.Inode)
	if err != nil {
		return err
	}
	found := map[string]bool{}
	for _, e := range entries {
		source := w.c.home.files[e.stem()]
		if source == nil {
			continue
		}
		found[e.stem()] = true
		it := &item{name: e.Name, dir: e.dir, inode: e.Inode, offsets: source.offsets, frozen: true, blocks: source.blocks}
		if keep {
			w.c.expect(it)
		} else if _, err := w.readItem(ctx, it); err != nil {
			return err
		}
	}
	if len(found) < len(w.c.home.files) {
		w.wrong("snapshot %s succeeded and has only %v of %d files", name, sortedKeys(found), len(w.c.home.files))
	}
	return nil
}
