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
	"github.com/ashlarfs/ashlar/internal/wire"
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

	noticeDelayMax = time.Second
)

// attachment is an initiator's use of one publication.
type attachment struct {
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

// newAttachment creates the n-th attachment. It runs on the host of an initiator, and shares that host's faults.
func (r *run) newAttachment(n, path int) *attachment {
	host := r.initiators[n%len(r.initiators)]
	w := &worker{client: host.client, id: 10 * (2*firstInitiator + n), rng: newRand(r.c.conf.Seed, fmt.Sprint("attachment ", n))}
	return &attachment{rush: make(chan struct{}, rushedBursts), initiator: &initiator{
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
		a := r.newAttachment(n, path+1)
		if !tolerate(a.publish(w.client)) {
			a.start()
		}
		w.linger(publishedFor)
		for tolerate(a.unpublish(w.client)) && w.think() { // a failed call may have published the image too
			w.linger(time.Second)
		}
		tolerate(r.readFenced())
		path = a.path
	})
}

// readFenced reads the image from the chunkservers. The next attachment waits for the image's lock, so its
// reads alone would miss a write between the fence and the release of that lock.
func (r *run) readFenced() error {
	defer setNode(setNode(r.admin.node))
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	i := slices.IndexFunc(r.c.items, func(it *item) bool { return it.key == publishedKey })
	_, err := (&worker{client: r.admin}).readItem(ctx, r.c.items[i])
	return err
}

func (a *attachment) publish(controller *client) error {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	return controller.command(ctx, func(ctx context.Context, k *sdk.Client, _ *sdk.Volume) error {
		l, err := k.Admin().PublishImage(ctx, publishedImage, admin.PublishOptions{Initiator: a.target.Initiator})
		if a.c.trace.add("publish to %s as process %d: %v", a.name, a.writer, err); err == nil {
			a.target.Target, a.target.User, a.target.Secret, a.lun = l.Target, l.User, l.Secret, l.LUN
		}
		return err
	})
}

func (a *attachment) unpublish(controller *client) error {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	return controller.command(ctx, func(ctx context.Context, k *sdk.Client, _ *sdk.Volume) error {
		for len(a.rush) < cap(a.rush) {
			a.rush <- struct{}{}
		}
		call := a.now()
		err := k.Admin().UnpublishImage(ctx, publishedImage, "")
		if a.c.trace.add("unpublish process %d after %v: %v", a.writer, time.Duration(a.now()-call), err); err == nil {
			a.fencedAt = a.now()
			a.rec.Add(history.Op{Client: a.id, Kind: history.Fence, Process: a.writer, Call: call, Return: a.fencedAt})
		}
		return err
	})
}

// start uses the image until well after the fence.
func (a *attachment) start() {
	defer setNode(setNode(a.node))
	a.done.Go(func() {
		defer a.leave()
		for (a.fencedAt == 0 || a.now() < a.fencedAt+int64(retriesFor)) && a.rest() {
			a.burst()
		}
		unanswered := 0
		for key, n := range a.open {
			a.c.unanswered.settled(key, n)
			unanswered += n
		}
		if a.fencedAt != 0 && unanswered > 0 {
			a.c.takeovers.paths.Unpublished++
		}
	})
}

// rest pauses between two bursts, and reports whether the attachment is to continue.
func (a *attachment) rest() bool {
	most := 5 * thinkMax
	if a.c.slow {
		most = slowThink
	}
	select {
	case <-a.stop:
	case <-a.rush:
	case <-time.After(time.Duration(a.rng.Int64N(int64(most)))):
	}
	return !isClosed(a.stop)
}

// WatchDocumentNames implements service.Cluster. It delays some replies, because a gateway
// otherwise ends a session before even a faulty fence could return.
func (w watched) WatchDocumentNames(ctx context.Context, prefix string, revision uint64) (*wire.DocumentNames, error) {
	names, err := w.cluster.WatchDocumentNames(ctx, prefix, revision)
	if c := w.m.c; err == nil && c.random()%3 == 0 {
		select {
		case <-ctx.Done():
		case <-time.After(time.Duration(c.random() % uint64(noticeDelayMax))):
		}
	}
	return names, err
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
	a := r.newAttachment(0, 0)
	defer a.leave()
	return eventually(repairTimeout, func() error {
		err := errors.Join(a.unpublish(r.admin), a.publish(r.admin))
		a.leave()
		for block := 0; block < diskBlocks && err == nil; block++ {
			err = r.c.unlessDamaged(a.read(block))
		}
		if err != nil {
			return fmt.Errorf("publish and read %s at the end: %w", publishedImage, err)
		}
		return nil
	})
}
