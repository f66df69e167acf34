//go:build integration

package damage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	kib = 1 << 10
	mib = 1 << 20

	imageSize = 4*mib + 128*kib // two chunks
	firstBoot = "first-boot"
	// quietBeforePowerLoss lets the disks record their last syncs in their catalogs. Without
	// that, a stale chunk file is a second failure that they cannot detect.
	quietBeforePowerLoss = 2 * time.Second
)

// volumes has the chunk size of each volume. A chunk of 2 MiB has region records beyond its
// first page.
var volumes = map[string]uint32{"narrow": 64 * kib, "wide": 2 * mib}

// fixture is the cluster that every case starts from.
type fixture struct {
	Content content
	// Stopped has the files of each node after a clean shutdown. PoweredOff has them after a
	// power loss just before that shutdown, when all data was synced.
	Stopped, PoweredOff []tree
	// Versions are the victim's files after each step, oldest first.
	Versions []tree
	// Steps has the name of the step that created each of the victim's paths.
	Steps map[string]string
	// End is the virtual time of the shutdown.
	End time.Time
}

func (f *fixture) trees(powerLoss bool) []tree {
	if powerLoss {
		return f.PoweredOff
	}
	return f.Stopped
}

// step is one change to the cluster. Its name describes the chunk files that it creates.
type step struct {
	name string
	run  func(context.Context) error
}

// steps fills the cluster. It restarts the cluster halfway, so that there are stale versions
// both from an earlier run of the victim and from its last run.
func (w *content) steps(c *cluster) []step {
	write := func(name string, off, n int64) func(context.Context) error {
		return func(ctx context.Context) error { return w.writeFile(ctx, c.client, name, off, n) }
	}
	truncate := func(name string, size int64) func(context.Context) error {
		return func(ctx context.Context) error { return w.truncateFile(ctx, c.client, name, size) }
	}
	writeImage := func(name string, off int64) func(context.Context) error {
		return func(ctx context.Context) error { return w.writeImage(ctx, c.client, name, 8*kib, off, 4*mib+off) }
	}
	snapshot := func(ctx context.Context) error {
		w.Images["image@snapshot"] = w.Images["image"].clone()
		return c.client.SnapshotImage(ctx, "image@snapshot")
	}
	pause := func(context.Context) error {
		time.Sleep(11 * time.Second) // background work runs, and the history gets a record
		return nil
	}
	return []step{
		{"volumes", func(ctx context.Context) (err error) {
			for name, size := range volumes {
				policy := ashlar.Policy{ChunkSize: size, StripeWidth: 2, StripeUnit: size}
				err = errors.Join(err, c.client.Admin().CreateVolume(ctx, name, admin.VolumeOptions{Policy: policy}))
			}
			w.Images["image"] = emptyFile(imageSize)
			_, ierr := c.client.CreateImage(ctx, "image", client.CreateImage{Size: imageSize})
			return errors.Join(err, ierr)
		}},
		{"small", write("wide/small", 0, 700)},
		{"multi-chunk", write("narrow/multi-chunk", 0, 140*kib)},
		{"overwritten", write("wide/overwritten", 0, 72*kib)},
		{"truncated", write("narrow/truncated", 0, 80*kib)},
		{"deleted", write("narrow/deleted", 0, 70*kib)},
		{"sparse", write("wide/sparse", 8*kib, 4*kib)},
		{"original", write("narrow/original", 0, 70*kib)},
		{"snapshot", writeImage("image", 0)},
		{"backup", func(ctx context.Context) error {
			_, err := c.client.Admin().BackUpMetadata(ctx, nil)
			return err
		}},
		{"pause", pause},
		{"restart", func(ctx context.Context) error { return c.stop(ctx) }},
		{"restart", func(ctx context.Context) error {
			if err := c.start(victimPrimary); err != nil {
				return err
			}
			return c.await(ctx, redundant)
		}},
		{"sparse", write("wide/sparse", 1800*kib, 5*kib)},
		{"overwritten", write("wide/overwritten", 1*kib, 70*kib)},
		{"truncated", truncate("narrow/truncated", 9*kib)},
		{"truncated", truncate("narrow/truncated", 100*kib)},
		{"deleted", func(ctx context.Context) error { return w.removeFile(ctx, c.client, "narrow/deleted") }},
		{"merged", func(ctx context.Context) error { return w.cloneFile(ctx, c.client, "narrow/original", "narrow/merged") }},
		{"merged", write("narrow/merged", 4*kib, 1*kib)},
		{"merged", func(ctx context.Context) error { return w.removeFile(ctx, c.client, "narrow/original") }},
		{"merged", pause}, // the clone's layers are merged
		{"snapshot", writeImage("image", 64*kib)},
		{"snapshot", snapshot},
		{"image", writeImage("image", 4*kib)},
		{"clone", func(ctx context.Context) error {
			w.Images["clone"] = w.Images["image@snapshot"].clone()
			_, err := c.client.CloneImage(ctx, "image@snapshot", "clone")
			return err
		}},
		{"clone", writeImage("clone", 512)},
		{"clone", writeImage("clone", 68*kib)},
		{"overwritten", write("wide/overwritten", 0, 72*kib)},
	}
}

// idle returns an error while the cluster has background work.
func idle(st *wire.Status) error {
	if st.Deleting+st.Merging > 0 {
		return fmt.Errorf("%d layers are being deleted and %d merged", st.Deleting, st.Merging)
	}
	return redundant(st)
}

// buildFixture creates and fills a cluster. It runs in a synctest bubble.
func buildFixture(dir string, level slog.Level) (*fixture, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	c, err := newCluster(make([]tree, len(nodeNames)), firstBoot, dir, level)
	if err != nil {
		return nil, err
	}
	c.logBytes = 16 * kib
	if err := c.start(inOrder); err != nil {
		return nil, err
	}
	if err := c.await(ctx, redundant); err != nil {
		return nil, err
	}
	f := &fixture{Content: content{Files: map[string]*file{}, Images: map[string]*file{}}, Steps: map[string]string{}}
	for _, s := range f.Content.steps(c) {
		if err := s.run(ctx); err != nil {
			return nil, fmt.Errorf("step %s: %w", s.name, err)
		}
		if err := f.addVersion(c.nodes[victim], s.name); err != nil {
			return nil, err
		}
	}
	if err := c.await(ctx, idle); err != nil {
		return nil, err
	}
	if f.Content.Events, err = readEvents(ctx, c.client); err != nil {
		return nil, err
	}
	// The client ends its session first, or every case would wait for that session to expire.
	if err := c.client.Close(ctx); err != nil {
		return nil, err
	}
	time.Sleep(quietBeforePowerLoss)
	if f.PoweredOff, err = c.capture(func(m *vfs.Mem) *vfs.Mem { return m.CrashClone(nil) }); err != nil {
		return nil, err
	}
	if err := errors.Join(c.connect(), c.stop(ctx)); err != nil {
		return nil, err
	}
	f.Stopped, err = c.capture((*vfs.Mem).KillClone)
	f.End = time.Now()
	return f, err
}

// addVersion records the victim's files after a step. Unchanged files are shared with the
// previous version.
func (f *fixture) addVersion(n *node, step string) error {
	synctest.Wait()
	if err := n.importTrust(); err != nil {
		return err
	}
	t, err := capture(n.fs.KillClone())
	for name, now := range t {
		if f.Steps[name] == "" {
			f.Steps[name] = step
		} else if old := f.Versions[len(f.Versions)-1][name]; old != nil && old.equal(now) {
			t[name] = old
		}
	}
	f.Versions = append(f.Versions, t)
	return err
}

// capture copies the files of every node from a clone of its file system.
func (c *cluster) capture(clone func(*vfs.Mem) *vfs.Mem) (trees []tree, err error) {
	synctest.Wait()
	for _, n := range c.nodes {
		if err := n.importTrust(); err != nil {
			return nil, err
		}
		t, err := capture(clone(n.fs))
		if err != nil {
			return nil, err
		}
		trees = append(trees, t)
	}
	return trees, nil
}
