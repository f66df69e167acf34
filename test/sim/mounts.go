package sim

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/history"
)

const (
	volumeName = "v"
	// hardTimeout is longer than all faults of a run: a call with it waits as on a hard mount.
	hardTimeout = 2 * time.Minute
	// unmountPause is the longest pause of a client between two mounts.
	unmountPause = 6 * time.Second
)

// view is a mount of the volume, in a session of its own. It caches names, attributes and
// data, and buffers writes.
type view struct {
	client *sdk.Client
	conn   masterconn.Sessions
	fs     *file.FS
}

// dial opens another session on the client's host.
func (k *client) dial(ctx context.Context, purpose string) (*sdk.Client, error) {
	return k.dialWith(ctx, k.name, purpose)
}

// dialWith is dial with one of the host's keys.
func (k *client) dialWith(ctx context.Context, key, purpose string) (*sdk.Client, error) {
	conf := k.c.sessionWith(k.c.keyRing(key), k.name+"-"+purpose, k.name, k.clock)
	conf.Cred = &ashlar.Cred{Checked: true}
	return sdk.DialConfig(ctx, conf)
}

// disconnect ends a session of which nothing has to be kept.
func disconnect(k *sdk.Client) {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	tolerate(k.Close(ctx)) // otherwise the session expires
}

// mount mounts the volume on the client's host.
func (k *client) mount(ctx context.Context, purpose string) (*view, error) {
	return k.mountVolume(ctx, mountKey(k.name), volumeName, purpose)
}

// mountVolume is mount for any key and volume.
func (k *client) mountVolume(ctx context.Context, key, name, purpose string) (*view, error) {
	c, err := k.dialWith(ctx, key, purpose)
	if err != nil {
		return nil, err
	}
	fs, err := plumbing.OpenFS(ctx, c, name, func(ashlar.Inode, uint64, uint64) {}) // there is no kernel cache
	if err != nil {
		disconnect(c)
		return nil, err
	}
	return &view{c, plumbing.Sessions(c), fs}, nil
}

// ownMount returns a mount that only this worker uses, so that it sees every error that the
// mount reports. It returns nil if the cluster cannot be reached.
func (w *worker) ownMount(ctx context.Context) *view {
	if w.view == nil {
		var err error
		w.view, err = w.mount(ctx, fmt.Sprint(w.id))
		tolerate(err) // the caller tries again
	}
	return w.view
}

// command runs f in a new session, as a command of the administrator does.
func (r *run) command(timeout time.Duration, f func(context.Context, *sdk.Client, *sdk.Volume) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return r.admin.command(ctx, f)
}

// command runs f in a new session on the client's host.
func (k *client) command(ctx context.Context, f func(context.Context, *sdk.Client, *sdk.Volume) error) error {
	c, err := k.dial(ctx, "command")
	if err != nil {
		return err
	}
	defer disconnect(c)
	v, err := c.Volume(ctx, volumeName)
	if err != nil {
		return err
	}
	return f(ctx, c, v.WithContext(ctx))
}

// writeFile makes a file of one to three blocks and closes it. The caller gives the item to
// the oracle when the file is durable.
func (w *worker) writeFile(ctx context.Context, fs *file.FS, dir ashlar.Inode, name string, sync bool) (*item, error) {
	h, _, err := fs.Create(ctx, ashlar.Cred{Checked: true}, &wire.Make{Parent: dir, Name: name, Mode: 0o666, Exclusive: true}, file.Write)
	if err != nil {
		return nil, err
	}
	step := []uint64{history.BlockSize, ashlar.ChunkSizeMin}[w.rng.IntN(2)]
	it := &item{name: name, dir: dir, inode: h.Inode(), offsets: spaced(1+w.rng.IntN(3), step), frozen: true}
	for _, off := range it.offsets {
		b := blockOf(w.value())
		it.blocks, err = append(it.blocks, b), errors.Join(err, h.WriteAt(ctx, b, off))
	}
	if sync {
		err = errors.Join(err, h.Sync(ctx, false))
	}
	return it, errors.Join(err, h.Close(ctx))
}

// storeFiles has the administrator write and sync files that nobody changes afterwards. Damage
// to such data stays until the cluster repairs it.
func (r *run) storeFiles(n int) error {
	ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
	defer cancel()
	w := r.admin.workers[0]
	v, err := w.mount(ctx, "store")
	if err != nil {
		return fmt.Errorf("store files: %w", err)
	}
	defer disconnect(v.client)
	for range n {
		it, err := w.writeFile(ctx, v.fs, r.c.archive, fmt.Sprintf("stored%d", w.value()), true)
		if err != nil {
			return fmt.Errorf("store files: %w", err)
		}
		it.size, it.writtenOnce = it.offsets[len(it.offsets)-1]+history.BlockSize, true
		r.c.expect(it)
	}
	return nil
}

// copyAndUnmount mounts the volume, writes files without fsync, and unmounts. If no call
// reported an error, the files are durable.
func (w *worker) copyAndUnmount() {
	w.linger(unmountPause)
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	v, err := w.mount(ctx, "copy")
	if tolerate(err) {
		return
	}
	var written []*item
	for range 1 + w.rng.IntN(2) {
		it, werr := w.writeFile(ctx, v.fs, w.c.archive, fmt.Sprintf("unmounted%d", w.value()), false)
		written, err = append(written, it), errors.Join(err, werr)
	}
	err = errors.Join(err, v.client.Close(ctx))
	w.c.trace.add("client %d unmounts: %v", w.id, err)
	if !tolerate(err) {
		for _, it := range written {
			w.c.expect(it)
		}
	}
}
