package sim

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/ashlarfs/ashlar"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/spool"
	"github.com/ashlarfs/ashlar/internal/volume/file/spool/spooltest"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
)

const (
	withDeadMounts = "dead-mounts" // mounts are killed while they save files, and their spools are recovered
	// deadMountFiles is how many files such a mount saves at most.
	deadMountFiles = 6
	// deadMountLife is the longest time from its first file to its death. It covers the delays of files and names.
	deadMountLife = 150 * time.Millisecond
	// simBoot identifies the boot of a client's host, which never restarts.
	simBoot = "boot"
)

// subprocess is a further process on a client's host, which can be killed alone.
type subprocess struct {
	node  uint32
	conf  sdk.Config
	conns []net.Conn
	dead  chan struct{}
}

// spawn runs f in a new process, which exits when f returns.
func (k *client) spawn(purpose string, f func(*subprocess)) *subprocess {
	p := &subprocess{node: k.c.newNode(), conf: k.c.session(k.name+"-"+purpose, k.name, k.clock), dead: make(chan struct{})}
	dial := p.conf.Dial
	p.conf.Cred = &ashlar.Cred{Checked: true}
	p.conf.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := dial(ctx, addr)
		if err == nil {
			p.conns = append(p.conns, conn)
		}
		return conn, err
	}
	defer setNode(setNode(p.node))
	go func() {
		f(p)
		p.killAfter(0)
	}()
	return p
}

// killAfter ends the process after d, wherever it is then. Its kernel closes its connections.
func (p *subprocess) killAfter(d time.Duration) {
	defer setNode(setNode(0))
	time.AfterFunc(d, func() {
		if isClosed(p.dead) {
			return
		}
		hold(p.node, true)
		for _, conn := range p.conns {
			_ = conn.Close() // the process may have closed it
		}
		close(p.dead)
	})
}

// killMount kills a mount while it saves files, and recovers its spool. Every file whose close had
// returned must then have its name and its data.
func (w *worker) killMount() {
	w.linger(unmountPause)
	began, storage := w.now(), new(spooltest.Memory)
	var closed []*item
	<-w.spawn("doomed", func(p *subprocess) {
		tolerate(w.saveUntilKilled(p, storage, func(it *item) { closed = append(closed, it) }))
	}).dead
	w.c.trace.add("client %d has killed a mount after %d files", w.id, len(closed))
	if len(closed) == 0 || !w.recoverSpool(storage) {
		return
	}
	for _, it := range closed {
		w.checkClosedFile(it, began)
	}
}

// saveUntilKilled saves files in a new directory, some of them under a temporary name.
func (w *worker) saveUntilKilled(p *subprocess, storage spool.Storage, closed func(*item)) error {
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	c, err := sdk.DialConfig(ctx, p.conf)
	if err != nil {
		return err
	}
	fs, err := plumbing.OpenFS(ctx, c, volumeName, nil)
	if err != nil {
		return err
	}
	s, err := spool.New(storage, plumbing.SpoolSession(c), fs.Root(), simBoot)
	if err != nil {
		return err
	}
	fs.UseSpool(s)
	cred := ashlar.Cred{Checked: true}
	dir, err := fs.Make(ctx, cred, &wire.Make{Parent: w.c.archive, Name: fmt.Sprintf("doomed%d", w.value()), Type: ashlar.TypeDir, Mode: 0o777, Exclusive: true})
	if err := errors.Join(err, fs.SyncNames(ctx)); err != nil {
		return err
	}
	p.killAfter(time.Duration(w.rng.Int64N(int64(deadMountLife))))
	for range 1 + w.rng.IntN(deadMountFiles) {
		it, err := w.saveClosedFile(ctx, fs, dir.Inode)
		if err != nil {
			return err
		}
		closed(it)
		<-time.After(time.Duration(w.rng.Int64N(int64(deadMountLife / deadMountFiles))))
	}
	<-p.dead
	return nil
}

func (w *worker) saveClosedFile(ctx context.Context, fs *file.FS, dir ashlar.Inode) (*item, error) {
	cred := ashlar.Cred{Checked: true}
	it := &item{name: fmt.Sprintf("closed%d", w.value()), dir: dir, offsets: spaced(1+w.rng.IntN(3), history.BlockSize), frozen: true}
	first := it.name + []string{"", ".tmp"}[w.rng.IntN(2)]
	h, _, err := fs.Create(ctx, cred, &wire.Make{Parent: dir, Name: first, Mode: 0o666, Exclusive: true}, file.Write)
	if err != nil {
		return nil, err
	}
	it.inode = h.Inode()
	for _, off := range it.offsets {
		b := blockOf(w.value())
		it.blocks, err = append(it.blocks, b), errors.Join(err, h.WriteAt(ctx, b, off))
	}
	if err = errors.Join(err, h.Close(ctx)); err == nil && first != it.name {
		_, _, err = fs.Rename(ctx, cred, &wire.Rename{OldParent: dir, OldName: first, NewParent: dir, NewName: it.name})
	}
	return it, err
}

// recoverSpool repeats recoveries, and kills half of them, until one has finished. It gives up when the worker is to finish.
func (w *worker) recoverSpool(storage spool.Storage) (done bool) {
	for !done && w.think() {
		p := w.spawn("recovery", func(p *subprocess) {
			s, err := spool.Load(storage, simBoot)
			if err != nil {
				w.wrong("cannot load the spool of a killed mount: %w", err)
				return
			}
			if s.NeedsRecovery() {
				err = plumbing.RecoverSpool(context.Background(), p.conf, s)
			}
			w.c.trace.add("client %d recovers a spool: %v", w.id, err)
			done = !tolerate(err)
		})
		if w.rng.IntN(2) == 0 {
			p.killAfter(time.Duration(w.rng.Int64N(int64(deadMountLife))))
		}
		<-p.dead
	}
	return done
}

// checkClosedFile syncs a file, because a close that has waited for the cluster is no sync, and gives it to the oracle.
func (w *worker) checkClosedFile(it *item, began int64) {
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	ref, size, err := w.locate(ctx, it)
	if tolerate(err) {
		return
	}
	if want := uint64(len(it.offsets)) * history.BlockSize; size != want {
		w.wrong("the closed file %s has %d bytes instead of %d at %v", it.name, size, want, w.c.trace.Now())
	}
	if !tolerate(w.store.Sync(ctx, ref, size)) && !exKilledClient.applies(w.c.outageSince(began)) {
		w.c.expect(it)
	}
}
