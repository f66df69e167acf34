package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// documentPause is the longest pause between two uses of a document.
const documentPause = 200 * time.Millisecond

// document is a file that its host replaces by whole new ones, as editors do: written
// under another name, closed, and renamed. Nobody else changes it. Whatever happens it is
// one of those, whole. It belongs to one worker of the host's process; others look at it
// when all is over.
type document struct {
	dir  ashlar.Inode
	name string
	now  []uint64 // the values that it may have: more than one if nobody knows what became of a rename
	kept []uint64 // those that it may have once the process is killed: since its names were synced
	// exposed are the values whose data a power loss may have destroyed before their rename synced it.
	exposed []uint64
}

// makeDocuments makes a directory with an empty document for every client.
func (r *run) makeDocuments(ctx context.Context) error {
	for _, k := range r.clients {
		dir, err := r.makeDir(ctx, r.c.volume.Root, "documents-"+k.name)
		if err != nil {
			return err
		}
		k.doc = &document{dir: dir, name: "document", now: []uint64{0}, kept: []uint64{0}}
		r.c.documents = append(r.c.documents, k.doc)
		m := &wire.Make{Parent: k.doc.dir, Name: k.doc.name, Type: ashlar.TypeFile, Mode: 0o666}
		if err := r.admin.conn.Do(ctx, ashlar.Cred{Checked: true}, m, &wire.Entry{}); err != nil {
			return fmt.Errorf("make file: %w", err)
		}
	}
	return nil
}

// useDocument replaces the host's document, reads it, or has its name synced.
func (w *worker) useDocument() {
	w.linger(documentPause)
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	switch w.rng.IntN(6) {
	case 0:
		if !tolerate(w.files.syncNames()) {
			w.doc.kept = slices.Clone(w.doc.now)
		}
	case 1, 2:
		tolerate(w.readDocument(ctx, w.doc)) // who can not reach the cluster reads nothing
	default:
		w.replaceDocument(ctx)
	}
}

// replaceDocument writes a new document and puts it in the place of the old one. Its data
// is not synced: the rename does that.
func (w *worker) replaceDocument(ctx context.Context) {
	d, fs, cred, v := w.doc, w.files.fs, ashlar.Cred{Checked: true}, w.value()
	began := w.now()
	m := &wire.Make{Parent: d.dir, Name: fmt.Sprintf("new%d", v), Mode: 0o666, Exclusive: true}
	h, _, err := fs.Create(ctx, cred, m, file.Write)
	if tolerate(err) {
		return
	}
	p := make([]byte, history.BlockSize)
	history.Fill(p, v)
	err = h.WriteAt(ctx, p, 0)
	if cerr := shut(h); tolerate(err) || tolerate(cerr) {
		return
	}
	d.kept = append(d.kept, v)
	_, _, err = fs.Rename(ctx, cred, &wire.Rename{OldParent: d.dir, OldName: m.Name, NewParent: d.dir, NewName: d.name})
	if exSyncAcrossOutage.applies(w.c.outageSince(began)) {
		d.exposed = append(d.exposed, v)
	}
	if tolerate(err) {
		d.now = append(d.now, v)
	} else {
		d.now = []uint64{v}
	}
	w.c.trace.add("client %d replaces its document by %d: %v", w.id, v, err)
}

// readDocument reads a document, which is one that it may be. It returns an error if it
// could not.
func (w *worker) readDocument(ctx context.Context, d *document) error {
	fs := w.files.fs
	a, err := fs.Lookup(ctx, ashlar.Cred{Checked: true}, d.dir, d.name)
	if err != nil {
		return err
	}
	h, err := w.open(ctx, a.Inode, file.Read)
	if err != nil {
		return err
	}
	defer leave(h)
	p := make([]byte, 2*history.BlockSize)
	n, err := h.ReadAt(ctx, p, 0)
	if err != nil {
		return err
	}
	v, err := history.Value(p)
	if n == history.BlockSize {
		v, err = history.Value(p[:n])
	}
	w.c.trace.add("client %d reads %d bytes of a document, %d: %v", w.id, n, v, err)
	if (err != nil || v == 0) && slices.ContainsFunc(d.now, func(v uint64) bool { return slices.Contains(d.exposed, v) }) {
		return nil
	}
	if err != nil && n == history.BlockSize && w.hasAmbiguousBlock(ctx, a.Inode) {
		return nil
	}
	if err != nil || !slices.Contains(d.now, v) || v != 0 && n != history.BlockSize {
		w.wrong("client %d reads %d bytes, value %d, of a document that may be %v: %v", w.id, n, v, d.now, err)
	}
	return nil
}
