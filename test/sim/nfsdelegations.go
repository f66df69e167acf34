package sim

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
	"github.com/ashlarfs/ashlar/test/model/nfswork"
)

// NFS clients read files from their caches while they hold delegations, and those reads join the
// histories. NFS clients and mounts overwrite the files. There are many files and few writes, because
// a file is not delegated again for a while after a conflict.
const (
	delegatedFiles = 12
	// delegatedWritePause is the longest pause between an NFS client's writes to these files.
	delegatedWritePause = 8 * time.Second
	// delegatedWriteOneIn is how many of a mount's file operations there are for each such write.
	delegatedWriteOneIn = 40
)

// makeDelegated creates the files. Each has one block.
func (r *run) makeDelegated(ctx context.Context) error {
	if !r.c.conf.has(withNFSDelegations) {
		return nil
	}
	for i := range delegatedFiles {
		var e wire.Entry
		m := &wire.Make{Parent: r.c.volume.Root, Name: fmt.Sprint(sharedPrefix, "-delegated", i), Type: ashlar.TypeFile, Mode: 0o666}
		if err := r.admin.conn.Do(ctx, ashlar.Cred{Checked: true}, m, &e); err != nil {
			return err
		}
		r.c.delegated = append(r.c.delegated, r.c.expect(&item{name: m.Name, inode: e.Attr.Inode, offsets: spaced(1, history.BlockSize), key: m.Name}))
		if err := r.administer(&wire.SetAttr{Inode: e.Attr.Inode, Valid: wire.SetSize, Size: history.BlockSize}); err != nil {
			return err
		}
	}
	return nil
}

// writesDelegated sometimes overwrites one of the files through a mount, and reports whether it did.
func (w *worker) writesDelegated() bool {
	if len(w.c.delegated) == 0 || w.rng.IntN(delegatedWriteOneIn) > 0 {
		return false
	}
	w.writeBlock(w.c.delegated[w.rng.IntN(delegatedFiles)], 0)
	return true
}

// readDelegated reads every file, from the cache if the client holds a delegation.
func (k *mounter) readDelegated(w *worker) nfswork.Job {
	handles := map[string]nfstest.Handle{}
	return func(n *nfswork.Worker, ctx context.Context) error {
		for _, f := range k.c.delegated {
			if handles[f.name] == "" {
				a, err := k.mount.Lookup(ctx, k.mount.Root(), f.name)
				if err != nil {
					return fmt.Errorf("look up %s: %w", f.name, err)
				}
				handles[f.name] = a.Handle
			}
			o := history.Op{Kind: history.BlockRead, Key: f.key + "/0"}
			n.Notes.Begin(&o)
			block, err := k.mount.ReadCached(ctx, handles[f.name], history.BlockSize)
			if err != nil {
				return fmt.Errorf("read %s: %w", f.name, err)
			}
			if !exChecksEndAtOutage.applies(k.c.outageSince(0)) { // a power loss can undo an unsynced write that a cache still shows
				n.Notes.Read(&o, block)
			}
		}
		w.linger(leisure)
		return nil
	}
}

// writeDelegated overwrites one of the files over NFS.
func (k *mounter) writeDelegated(w *worker) nfswork.Job {
	return func(n *nfswork.Worker, ctx context.Context) error {
		w.linger(delegatedWritePause)
		name := k.c.delegated[w.rng.IntN(delegatedFiles)].name
		f, err := k.mount.Open(ctx, k.mount.Root(), name, nfstest.How{})
		if err != nil {
			return fmt.Errorf("open %s: %w", name, err)
		}
		return errors.Join(n.WriteBlock(ctx, f, name, 0), f.Close(ctx))
	}
}
