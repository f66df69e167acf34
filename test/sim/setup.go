package sim

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/model/names"
)

// storedFiles is how many files are written before the first fault and never changed.
const storedFiles = 6

// setup starts all machines and clients and makes what they work on.
func (r *run) setup() error {
	if err := r.formCluster(); err != nil {
		return fmt.Errorf("form the cluster: %w", err)
	}
	startAll(r.c.machines)
	ctx, cancel := context.WithTimeout(context.Background(), setupTimeout)
	defer cancel()
	for id := range r.c.conf.Clients + 1 {
		k := r.c.newClient(id, r.rec)
		if err := k.open(ctx); err != nil {
			return fmt.Errorf("open client %d: %w", id, err)
		}
		if id == 0 {
			r.admin = k
			k.newWorker(1)
			r.c.s3.admin = k
			close(r.c.s3.ready)
		} else {
			r.clients = append(r.clients, k)
		}
	}
	if err := eventually(setupTimeout, r.redundant); err != nil {
		return fmt.Errorf("before any fault: %w", err)
	}
	return errors.Join(r.makeVolume(ctx), r.makeDisk(ctx), r.makeExport(ctx), r.makeBuckets(ctx))
}

// makeVolume makes the volume and the files and directories of all workloads.
func (r *run) makeVolume(ctx context.Context) error {
	defer setNode(setNode(r.admin.node))
	policy := ashlar.Policy{ChunkSize: ashlar.ChunkSizeMin, StripeWidth: 4, StripeUnit: ashlar.ChunkSizeMin}
	m := &wire.SetVolume{Name: volumeName, Mode: 0o777, Policy: policy}
	if err := r.admin.conn.Do(ctx, ashlar.Cred{Checked: true}, m, &r.c.volume); err != nil {
		return fmt.Errorf("make volume: %w", err)
	}
	if err := errors.Join(r.makeSecondPool(), r.choosePool(ctx, r.c.volume.Root, "/")); err != nil {
		return err
	}
	if err := errors.Join(r.makeDirs(ctx), r.storeFiles(storedFiles)); err != nil {
		return err
	}
	steps := []func(context.Context) error{r.makeObjects, r.makeShared, r.makeLeased, r.makeDocuments}
	if r.c.conf.has("trees") {
		steps = append(steps, r.makeHome)
	}
	if r.c.conf.has(withVolumeSnapshots) {
		steps = append(steps, r.makeCountersDir, r.chooseSnapdir)
	}
	if r.c.conf.has(withTrash) {
		steps = append(steps, r.makeTrashTree)
	}
	if r.c.conf.has(withOwnerQuotas) {
		steps = append(steps, r.makeOwnersDir)
	}
	if r.c.conf.has(withQuotaMoves) {
		steps = append(steps, r.makeQuotaTrees)
	}
	if r.c.conf.has(withLarge) && !r.c.conf.has(withS3) {
		steps = append(steps, r.makeLargeBucket)
	}
	if r.c.conf.has(withImageGroups) {
		steps = append(steps, r.makeImageGroup)
	}
	if r.c.conf.publishes() {
		steps = append(steps, r.makePublishedImage)
	}
	if r.c.conf.has("idle-image") {
		steps = append(steps, r.makeIdleImage)
	}
	if r.c.conf.has(withBackupJobs) {
		steps = append(steps, r.makeBackupJob)
	}
	if r.c.conf.has(withSchedules) {
		steps = append(steps, r.makeSchedules)
	}
	if r.c.conf.has(withHandover) {
		steps = append(steps, r.makeHandoverImage)
	}
	if r.c.conf.has(withNBD) {
		steps = append(steps, r.makeNBDImage)
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// makeObjects makes the files whose blocks clients use without a cache. The last is the image.
func (r *run) makeObjects(ctx context.Context) error {
	do := func(m, reply wire.Message) error { return r.admin.conn.Do(ctx, ashlar.Cred{Checked: true}, m, reply) }
	for i := range objects + 1 {
		var e wire.Entry
		name := fmt.Sprintf("f%d", i)
		if err := do(&wire.Make{Parent: r.c.volume.Root, Name: name, Type: ashlar.TypeFile, Mode: 0o666, Open: true}, &e); err != nil {
			return fmt.Errorf("make file: %w", err)
		}
		if err := do(&wire.Grow{Inode: e.Attr.Inode, Layer: e.Object.Layer, Chunk: blocksEach - 1}, &e); err != nil {
			return fmt.Errorf("grow file: %w", err)
		}
		ref := &object.Ref{Object: e.Object, Owner: e.Attr.Inode, Hint: name}
		it := r.c.expect(&item{name: name, inode: ref.Owner, offsets: spaced(blocksEach, ashlar.ChunkSizeMin), key: fmt.Sprintf("%x", uint64(ref.Owner))})
		if i == objects {
			it.key, r.c.image.item, r.c.image.ref = imageLock, it, ref
			if err := do(&wire.SetAttr{Inode: ref.Owner, Valid: wire.SetSize, Size: blocksEach * ashlar.ChunkSizeMin}, &e); err != nil {
				return fmt.Errorf("size of the image: %w", err)
			}
			break
		}
		for _, k := range r.clients {
			k.refs = append(k.refs, ref)
		}
	}
	return nil
}

// makeDirs makes the directories that are empty at first.
func (r *run) makeDirs(ctx context.Context) (err error) {
	dir := func(name string) ashlar.Inode {
		ino, derr := r.makeDir(ctx, r.c.volume.Root, name)
		err = errors.Join(err, derr)
		return ino
	}
	for i := range trees {
		t := names.Tree{Key: fmt.Sprintf("tree%d", i), Top: dir(fmt.Sprintf("d%d", i))}
		for _, k := range append(r.clients, r.admin) {
			k.trees = append(k.trees, t)
		}
	}
	for _, k := range r.clients {
		r.c.private[k.name] = dir("private-" + k.name)
	}
	r.c.archive, r.c.service.dir = dir("archive"), dir("service")
	return err
}

func (r *run) makeDir(ctx context.Context, parent ashlar.Inode, name string) (ashlar.Inode, error) {
	var e wire.Entry
	m := &wire.Make{Parent: parent, Name: name, Type: ashlar.TypeDir, Mode: 0o777}
	if err := r.admin.conn.Do(ctx, ashlar.Cred{Checked: true}, m, &e); err != nil {
		return 0, fmt.Errorf("make directory %s: %w", name, err)
	}
	return e.Attr.Inode, r.choosePool(ctx, e.Attr.Inode, name)
}
