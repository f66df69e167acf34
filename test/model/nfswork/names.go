package nfswork

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
	"github.com/ashlarfs/ashlar/test/model/names"
)

// useNames does one operation on names.
func (w *Worker) useNames(ctx context.Context) error {
	w.namesWorker().Step(ctx)
	return nil
}

func (w *Worker) namesWorker() *names.Worker {
	if w.names == nil {
		a := &asker{w: w}
		w.names = &names.Worker{Ask: a, Notes: a, Rand: w.Rand, NewID: w.NewID}
		for _, t := range w.Mount.work.Trees {
			w.names.Trees = append(w.names.Trees, names.Tree{Key: t.Key, Top: a.number(w.Mount.handles[t.Path])})
		}
	}
	return w.names
}

// asker asks by NFS what comes nearest to a request to the masters, and notes it as that.
type asker struct {
	w       *Worker
	handles []nfstest.Handle // by what stands for their inodes
}

// kinds are the errors that names may explain.
var kinds = map[nfstest.Status]ashlar.Kind{
	nfstest.ErrPerm: ashlar.NotOwner, nfstest.ErrNoEnt: ashlar.NotExist, nfstest.ErrExist: ashlar.Exist, nfstest.ErrNotDir: ashlar.NotDir,
	nfstest.ErrIsDir: ashlar.IsDir, nfstest.ErrInval: ashlar.Invalid, nfstest.ErrNotEmpty: ashlar.NotEmpty, nfstest.ErrStale: ashlar.Stale,
}

func (a *asker) Begin(o *history.Op) {
	switch o.Kind {
	case history.Unlink, history.Rmdir:
		if !a.w.Mount.Version3() {
			o.Kind = history.Remove
		}
	case history.RenameNew, history.Exchange:
		o.Kind = history.Rename
	case history.Lookup:
		o.NoLinks = true // GETATTR tells them, a moment later
	}
	a.w.Notes.Begin(o)
}

func (a *asker) End(o *history.Op, err error) {
	word, answered := history.Errno(err)
	switch {
	case !answered:
		o.Return = history.Never
		a.w.judge(failed(o.String(), err))
	case o.Kind == history.Lookup && errors.Is(err, ashlar.Stale): // the directory is gone, or what was found in it
		o.Return = history.Never
	default:
		o.Return, o.Errno = a.w.Notes.Now(), word
	}
	a.w.Notes.Record(o)
}

func (a *asker) Full(key string) bool { return a.w.Notes.Full(key) }

func (a *asker) Do(ctx context.Context, cred ashlar.Cred, body, reply wire.Message) (err error) {
	c, h := a.w.Mount.As(cred.UID), a.handles
	var told nfstest.Attr
	switch m := body.(type) {
	case *wire.Make:
		told.Handle, err = a.make(ctx, c, m)
	case *wire.Remove:
		if m.Dir {
			err = c.Rmdir(ctx, h[m.Parent], m.Name)
		} else {
			err = c.Remove(ctx, h[m.Parent], m.Name)
		}
	case *wire.Rename:
		err = c.Rename(ctx, h[m.OldParent], m.OldName, h[m.NewParent], m.NewName)
	case *wire.Link:
		if err = c.Link(ctx, h[m.Inode], h[m.Parent], m.Name); errors.Is(err, nfstest.ErrIsDir) {
			err = nfstest.ErrPerm // as link(2) says it
		}
	case *wire.Lookup:
		told, err = c.Lookup(ctx, h[m.Parent], m.Name)
	case *wire.GetAttr:
		told, err = c.GetAttr(ctx, h[m.Inode])
	case *wire.Readdir:
		err = a.list(ctx, h[m.Inode], reply.(*wire.ReaddirReply))
	default:
		return fmt.Errorf("NFS is not asked for a %T", m)
	}
	if err == nil && told.Handle != "" {
		reply.(*wire.Entry).Attr = a.attr(told)
	}
	st, _ := errors.AsType[nfstest.Status](err)
	if kind, ok := kinds[st]; ok {
		return ashlar.E("nfs", kind, "", err)
	}
	return err
}

func (a *asker) make(ctx context.Context, c *nfstest.Client, m *wire.Make) (nfstest.Handle, error) {
	if m.Type == ashlar.TypeDir {
		made, err := c.Mkdir(ctx, a.handles[m.Parent], m.Name, uint32(m.Mode))
		return made.Handle, err
	}
	how := nfstest.How{Create: nfstest.Guarded, Mode: uint32(m.Mode)}
	if a.w.Rand.IntN(2) == 0 {
		how.Create = nfstest.Exclusive
	}
	f, err := c.Open(ctx, a.handles[m.Parent], m.Name, how)
	if err != nil {
		return "", err
	}
	a.w.judge(failed("close a new file", f.Close(ctx)))
	return f.Attr.Handle, nil
}

func (a *asker) list(ctx context.Context, dir nfstest.Handle, reply *wire.ReaddirReply) error {
	all, err := a.w.Mount.ReadDir(ctx, dir)
	for _, e := range all {
		attr := a.attr(e.Attr)
		reply.Entries = append(reply.Entries, wire.DirEntry{Name: e.Name, Inode: attr.Inode, Type: attr.Type, Attr: attr})
	}
	return err
}

func (a *asker) attr(told nfstest.Attr) ashlar.Attr {
	attr := ashlar.Attr{Inode: a.number(told.Handle), Type: ashlar.TypeFile, UID: told.UID, Nlink: told.Links}
	if told.Dir {
		attr.Type = ashlar.TypeDir
	}
	return attr
}

func (a *asker) number(h nfstest.Handle) ashlar.Inode {
	i := slices.Index(a.handles, h)
	if i < 0 {
		i, a.handles = len(a.handles), append(a.handles, h)
	}
	return ashlar.Inode(i)
}
