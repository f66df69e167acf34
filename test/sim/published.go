package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// A controller publishes one image to the hosts of the initiators in turn, and never tells them to stop.
// Each publication is a process in the history, and the return of UnpublishImage is its fence.

const (
	withPublished = "published" // needs withGateways

	publishedImage   = "default/published"
	publishedKey     = "published"
	publishedProcess = -1 << 20 // the processes of the publications count down from here

	publishedFor = 3 * time.Second // at most
	retriesFor   = 3 * time.Second // of an initiator after its fence
	rushedBursts = 8               // sent without a pause when a fence begins
)

// tenant is the initiator of one publication.
type tenant struct {
	*initiator
	rush chan struct{} // each element skips a pause
}

func (conf *Config) publishes() bool { return conf.has(withGateways) && conf.has(withPublished) }

func (r *run) makePublishedImage(ctx context.Context) error {
	return r.admin.command(ctx, func(ctx context.Context, k *sdk.Client, _ *sdk.Volume) error {
		info, err := k.CreateImage(ctx, publishedImage, sdk.CreateImage{Size: diskBlocks * ashlar.ChunkSizeImage})
		if err == nil {
			r.c.expect(&item{name: publishedImage, inode: info.Inode, offsets: spaced(diskBlocks, ashlar.ChunkSizeImage), key: publishedKey})
		}
		return err
	})
}

// newTenant creates the n-th tenant. It runs on the host of an initiator, and shares that host's faults.
func (r *run) newTenant(n, path int) *tenant {
	host := r.initiators[n%len(r.initiators)]
	w := &worker{client: host.client, id: 10 * (2*firstInitiator + n), rng: newRand(r.c.conf.Seed, fmt.Sprint("tenant ", n))}
	return &tenant{rush: make(chan struct{}, rushedBursts), initiator: &initiator{
		worker: w, paths: host.paths, path: path % len(host.paths), open: map[string]int{},
		target: host.target, prefix: publishedKey, writer: publishedProcess - n,
	}}
}

// startPublishing runs the controller on the host of the first initiator, which is the first to finish.
func (r *run) startPublishing() {
	if !r.c.conf.publishes() {
		return
	}
	w := &worker{client: r.initiators[0].client, rng: newRand(r.c.conf.Seed, "controller")}
	defer setNode(setNode(w.node))
	n, path := 0, 0
	w.repeat(func(w *worker) {
		n++
		t := r.newTenant(n, path+1)
		if !tolerate(t.publish(w.client)) {
			t.start()
		}
		w.linger(publishedFor)
		for tolerate(t.unpublish(w.client)) && w.think() { // a failed call may have published the image too
			w.linger(time.Second)
		}
		tolerate(r.readFenced())
		path = t.path
	})
}

// readFenced reads the image from the chunkservers. The next tenant waits for the image's lock, so its
// reads alone would miss a write between the fence and the release of that lock.
func (r *run) readFenced() error {
	defer setNode(setNode(r.admin.node))
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	i := slices.IndexFunc(r.c.items, func(it *item) bool { return it.key == publishedKey })
	_, err := (&worker{client: r.admin}).readItem(ctx, r.c.items[i])
	return err
}

func (t *tenant) publish(controller *client) error {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	return controller.command(ctx, func(ctx context.Context, k *sdk.Client, _ *sdk.Volume) error {
		l, err := k.Admin().PublishImage(ctx, publishedImage, admin.PublishOptions{Initiator: t.target.Initiator})
		if t.c.trace.add("publish to %s as process %d: %v", t.name, t.writer, err); err == nil {
			t.target.Target, t.target.User, t.target.Secret, t.lun = l.Target, l.User, l.Secret, l.LUN
		}
		return err
	})
}

func (t *tenant) unpublish(controller *client) error {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	return controller.command(ctx, func(ctx context.Context, k *sdk.Client, _ *sdk.Volume) error {
		for len(t.rush) < cap(t.rush) {
			t.rush <- struct{}{}
		}
		call := t.now()
		err := k.Admin().UnpublishImage(ctx, publishedImage, "")
		if t.c.trace.add("unpublish process %d after %v: %v", t.writer, time.Duration(t.now()-call), err); err == nil {
			t.fencedAt = t.now()
			t.rec.Add(history.Op{Client: t.id, Kind: history.Fence, Process: t.writer, Call: call, Return: t.fencedAt})
		}
		return err
	})
}

// start uses the image until well after the fence.
func (t *tenant) start() {
	defer setNode(setNode(t.node))
	t.done.Go(func() {
		defer t.leave()
		for (t.fencedAt == 0 || t.now() < t.fencedAt+int64(retriesFor)) && t.rest() {
			t.burst()
		}
		unanswered := 0
		for key, n := range t.open {
			t.c.unanswered.settled(key, n)
			unanswered += n
		}
		if t.fencedAt != 0 && unanswered > 0 {
			t.c.takeovers.paths.Unpublished++
		}
	})
}

// rest pauses between two bursts, and reports whether the tenant is to continue.
func (t *tenant) rest() bool {
	most := 5 * thinkMax
	if t.c.slow {
		most = slowThink
	}
	select {
	case <-t.stop:
	case <-t.rush:
	case <-time.After(time.Duration(t.rng.Int64N(int64(most)))):
	}
	return !isClosed(t.stop)
}

// boundByFence requires that an acknowledged change took effect before the fence. Only its reply may be later.
func (i *initiator) boundByFence(o *history.Op) {
	switch {
	case i.fencedAt == 0 || o.Unknown() || o.Differs:
	case o.Call > i.fencedAt:
		i.wrong("%s succeeded, although %s was fenced at %v", o, i.name, time.Duration(i.fencedAt))
	default:
		o.Return = i.fencedAt
	}
}

// readPublished checks that the image can move to a new initiator after the faults.
func (r *run) readPublished() error {
	if !r.c.conf.publishes() {
		return nil
	}
	defer setNode(setNode(r.admin.node))
	t := r.newTenant(0, 0)
	defer t.leave()
	return eventually(repairTimeout, func() error {
		err := errors.Join(t.unpublish(r.admin), t.publish(r.admin))
		if errors.Is(err, ashlar.Unsupported) && r.c.conf.has(withUpgrade) && !r.upgraded.Load() {
			return nil
		}
		t.leave()
		for block := 0; block < diskBlocks && err == nil; block++ {
			err = r.c.unlessDamaged(t.read(block))
		}
		if err != nil {
			return fmt.Errorf("publish and read %s at the end: %w", publishedImage, err)
		}
		return nil
	})
}
