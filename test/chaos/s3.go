package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/model/history"
	"github.com/ashlarfs/ashlar/test/model/s3work"
)

// Unless the clients use iSCSI or NFS, every node is an S3 gateway. Each client process then has S3
// clients, and a worker that changes the same keys through the client library. An application on the
// mount reads these keys, and the S3 clients read the files that the applications write.
const (
	s3ClientsEach = 2
	objectsDir    = "objects"
	versionsDir   = "versions"
	s3PartSize    = 5 << 20
	s3UploadOneIn = 100
)

// s3Work is the S3 part of a round's work.
type s3Work struct {
	s3work.Work
	ObjectsDir, VersionsDir ashlar.Inode
}

// makeBuckets creates the buckets of a round and a key for them, and waits until every gateway serves them.
func (r *round) makeBuckets(ctx context.Context, top ashlar.Inode) error {
	name := func(dir string) string { return r.work.Dir + "-" + dir }
	w := &s3Work{Work: s3work.Work{
		Objects: name(objectsDir), Versions: name(versionsDir), Files: name(mountName),
		SharedPrefix: mountName + "/", Blocks: blocksEach, PartSize: s3PartSize, UploadOneIn: s3UploadOneIn,
	}}
	for i := range appFiles {
		w.Shared = append(w.Shared, appFile(i))
	}
	objects, err := r.c.admin.make(ctx, &wire.Make{Parent: top, Name: objectsDir, Type: ashlar.TypeDir, Mode: 0o777})
	versions, verr := r.c.admin.make(ctx, &wire.Make{Parent: top, Name: versionsDir, Type: ashlar.TypeDir, Mode: 0o777})
	if err = errors.Join(err, verr); err != nil {
		return err
	}
	w.ObjectsDir, w.VersionsDir, r.work.S3 = objects.Attr.Inode, versions.Attr.Inode, w
	c, err := client.Dial(ctx, r.c.ClientFile())
	if err != nil {
		return err
	}
	for _, dir := range []string{objectsDir, versionsDir, mountName} {
		_, berr := c.Admin().CreateBucket(ctx, name(dir), admin.BucketOptions{Volume: volume, Path: path.Join(r.work.Dir, dir), ObjectLock: dir == versionsDir})
		err = errors.Join(err, berr)
	}
	key := &admin.S3Key{Name: r.work.Dir, Buckets: []string{admin.AllBuckets}, Configure: true}
	secret, kerr := c.Admin().CreateS3Key(ctx, key, "")
	if err = errors.Join(err, kerr, c.Close(ctx)); err != nil {
		return err
	}
	w.AccessKey, w.Secret = key.AccessKey, secret
	for _, n := range r.c.nodes {
		w.Gateways = append(w.Gateways, net.JoinHostPort(n.IP, config.DefaultS3Port))
	}
	return r.prepareS3(ctx)
}

// prepareS3 waits for the gateways, which listen only once there is a bucket, and prepares the workload.
func (r *round) prepareS3(ctx context.Context) error {
	for _, addr := range r.work.S3.Gateways {
		if err := harness.Poll(ctx, readyTimeout, func() error {
			conn, err := dialS3(ctx, addr)
			if err != nil {
				return err
			}
			return conn.Close()
		}); err != nil {
			return err
		}
	}
	k := r.newWorker(io.Discard)
	w := k.onS3(&s3work.Workload{Work: r.work.S3.Work})
	defer w.Disconnect()
	return errors.Join(harness.Poll(ctx, readyTimeout, w.Prepare), errors.Join(k.notes.errs...))
}

func dialS3(ctx context.Context, addr string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

func (w *worker) onS3(load *s3work.Workload) *s3work.Worker {
	return &s3work.Worker{Workload: load, ID: w.id, Notes: s3Notes{nfsNotes{w}}, Rand: w.rng, NewID: w.value, Dial: dialS3}
}

// use runs the S3 workers of a client process until stop is closed. It then checks the versions that they wrote.
func (s *s3Work) use(cluster string, stop <-chan struct{}, newWorker func(i int) *worker) error {
	ctx, cancel := context.WithTimeout(context.Background(), openTimeout)
	defer cancel()
	c, err := client.Dial(ctx, cluster)
	if err != nil {
		return err
	}
	files, err := plumbing.OpenFS(ctx, c, volume, func(ashlar.Inode, uint64, uint64) {}) // there is no kernel cache
	if err != nil {
		return err
	}
	load := &s3work.Workload{Work: s.Work}
	var done sync.WaitGroup
	for i := range s3ClientsEach {
		k := newWorker(i)
		w := k.onS3(load)
		done.Go(func() { k.until(stop, func(*worker) { w.Step() }) })
	}
	k := newWorker(s3ClientsEach)
	w := k.onS3(load)
	k.until(stop, func(*worker) { w.StepOn(s3work.Mount{FS: files, Objects: s.ObjectsDir, Versions: s.VersionsDir}) })
	done.Wait()
	err = harness.Poll(context.Background(), openTimeout, w.ReadAll)
	ctx, cancel = context.WithTimeout(context.Background(), askShort)
	defer cancel()
	_ = c.Close(ctx) // everything that was acknowledged is synced
	return err
}

// readS3 reads every key through S3.
func (r *round) readS3(ctx context.Context, k *worker) error {
	if r.work.S3 == nil {
		return nil
	}
	w := k.onS3(&s3work.Workload{Work: r.work.S3.Work})
	defer w.Disconnect()
	if err := harness.Poll(ctx, readTimeout, w.ReadAll); err != nil {
		return fmt.Errorf("read through S3 at the end: %w", err)
	}
	return nil
}

// s3Notes is how a worker records its part in the S3 workload.
type s3Notes struct{ nfsNotes }

// PowerLost implements s3work.Notes. At most one node loses power while clients work.
func (s3Notes) PowerLost() bool { return false }

// ClockJumped implements s3work.Notes. Clocks jump by hours, so the masters then refuse a short retention.
func (s3Notes) ClockJumped() bool { return false }

// readObject reads a contended key as a file on the mount.
func (a *app) readObject() error {
	o := history.Op{Client: a.id, Kind: history.ObjectGet, Key: s3work.FirstFileKey, Call: now()}
	dir, err := os.OpenRoot(path.Join(a.dir, "..", objectsDir)) // it is missing while nothing is mounted
	if err != nil {
		a.tell("open "+objectsDir, o.Call, err)
		return err
	}
	defer dir.Close()
	switch b, err := dir.ReadFile(o.Key); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		a.tell("read "+o.Key, o.Call, err)
		return err
	default:
		if o.Value, err = s3work.Identify(b); err != nil {
			a.notes.wrong(fmt.Errorf("%s on the mount: %w", o.Key, err))
		}
	}
	o.Return = now()
	a.notes.add(&o)
	return nil
}
