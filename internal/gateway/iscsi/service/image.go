package service

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// image is what units are made of. One gateway has it, and opens it; the others
// send that one the commands. It implements scsi.Device: where the device is not here
// any more that fails with scsi.ErrMoved.
type image struct {
	s                *serving
	uuid             string
	readOnly         bool
	block            uint32
	size             atomic.Uint64 // as it was last heard of
	own              atomic.Pointer[Image]
	regions          scsi.Regions
	used             use
	unreachableSince atomic.Int64 // the clock.Time since when nobody was reached who has it, 0 if somebody is
	readers          readers
	reading

	ctx    context.Context
	cancel context.CancelFunc
	ended  chan struct{}
	yields chan chan<- error // requests to keep, which sends the result of yield

	mu     sync.Mutex // held while the way to the device changes; guards what follows
	source string
	units  map[*scsi.Unit]*route

	// Only keep uses these: the size that the owner has published, and the time of the last check for a failback.
	said   uint64
	looked time.Time
}

// newImage makes an image and has it be taken when it should be.
func (s *serving) newImage(source string, about About) *image {
	_, snapshot := admin.CutSnapshot(source)
	i := &image{
		s: s, uuid: about.UUID, readOnly: snapshot != "", block: about.BlockSize, source: source,
		ended: make(chan struct{}), yields: make(chan chan<- error), units: map[*scsi.Unit]*route{},
	}
	i.size.Store(about.Size)
	i.said = s.view.size(i.uuid)
	i.ctx, i.cancel = context.WithCancel(s.ctx)
	go func() {
		defer close(i.ended)
		i.keep(i.ctx)
	}()
	return i
}

// keep acquires and releases the image as the cluster view requires, until ctx ends.
func (i *image) keep(ctx context.Context) {
	view, said := i.s.view, ""
	for ctx.Err() == nil {
		next := view.next()
		i.show()
		i.measure()
		var err error
		if i.own.Load() == nil {
			if yes, why := view.toTake(i.uuid); yes {
				err = i.take(ctx, why)
				if err == nil {
					continue
				}
			}
		} else if !view.says(i.uuid, i.Size()) {
			err = i.tell(ctx)
		} else if to, why := view.toGive(i.uuid); to != "" {
			if err = i.give(ctx, to, why); err == nil {
				continue
			}
		}
		if err != nil && ctx.Err() == nil && err.Error() != said {
			said = err.Error()
			i.s.conf.Logger.Warn("cannot take over or hand over an image; retrying", "image", i.name(), "err", err)
		}
		again := time.NewTimer(againAfter)
		select {
		case <-next:
		case done := <-i.yields:
			err := i.yield(ctx)
			if done <- err; err == nil {
				clock.Sleep(ctx, clock.Real, yieldFor)
			}
		case <-again.C:
			i.follow(ctx)
			i.failBack(ctx)
		case <-ctx.Done():
		}
		again.Stop()
	}
}

// show tells initiators which port group leads to the image directly.
func (i *image) show() {
	_, ok := i.s.view.way(i.uuid, 0)
	i.reach(ok || i.own.Load() != nil)
	port := i.s.view.activePort(i.uuid)
	if port == 0 {
		return // soon somebody will have it
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	for u := range i.units {
		u.SetActive(port)
	}
}

// measure lets initiators that send no commands hear of another size.
func (i *image) measure() {
	if size := i.s.view.size(i.uuid); size != i.said && size != 0 {
		i.said = size
		i.size.Store(size)
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	for u := range i.units {
		u.Resized()
	}
}

func (i *image) name() string {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.source
}

// take has the image be this gateway's. It waits until whoever has it gives it up or
// is fenced (I-7), as long as it should be this one that takes it.
func (i *image) take(ctx context.Context, why string) error {
	began := time.Now()
	wctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		for wctx.Err() == nil {
			next := i.s.view.next()
			if yes, _ := i.s.view.toTake(i.uuid); !yes {
				cancel()
			}
			select {
			case <-next:
			case <-wctx.Done():
			}
		}
	}()
	o, err := i.s.conf.Cluster.Open(wctx, i.name(), i.uuid, i.readOnly)
	if err != nil {
		if wctx.Err() != nil {
			return nil // another has it
		}
		return err
	}
	if err := i.have(ctx, o); err != nil {
		return errors.Join(err, i.close(o))
	}
	i.s.conf.Logger.Info("took ownership of an image", "image", i.name(), "why", why, "incarnation", i.s.view.incarnation, "after", time.Since(began).Round(time.Millisecond))
	return i.tell(ctx)
}

// tell lets the others know that this gateway has the image.
func (i *image) tell(ctx context.Context) error {
	err := state.ChangeImageOwner(ctx, i.s.docs, i.uuid, func(w *state.ImageOwner) {
		if w.Gateway != i.s.conf.Name || w.Session != i.s.view.incarnation {
			w.Since = time.Now().Unix()
		}
		w.Source, w.Gateway, w.Session, w.Size = i.name(), i.s.conf.Name, i.s.view.incarnation, i.Size()
	})
	if err == nil {
		_, err = i.s.view.readOwners(ctx)
	}
	return err
}

// have makes an image that was opened the device of all units.
func (i *image) have(ctx context.Context, o Image) error {
	there := i.s.view.ports()
	i.mu.Lock()
	defer i.mu.Unlock()
	i.regions.Renew()
	i.readers.taken(i.s.conf.Clock.Now())
	i.own.Store(&o)
	for u := range i.units {
		if err := i.arrive(ctx, u, there); err != nil {
			i.own.Store(nil)
			return err
		}
	}
	i.tasks.Go(func() { i.setDelegatedImage(nil) })
	return nil
}

// arrive has a unit use the device that is here, and gives up what nexuses of
// gateways held that are no more. mu must be held.
func (i *image) arrive(ctx context.Context, u *scsi.Unit, there map[uint16]bool) error {
	if err := u.SetRemote(ctx, nil); err != nil {
		return err
	}
	peers := slices.DeleteFunc(i.s.view.running(), func(g admin.Gateway) bool { return !there[g.Port] })
	floating, ended := i.s.view.floatingPorts(), i.s.endedFloating(ctx, peers, u)
	return u.Lost(ctx, func(id scsi.NexusID) bool {
		if slices.Contains(floating, id.Port) {
			return slices.Contains(ended, id)
		}
		return !there[id.Port] || id.Port == i.s.view.port && !i.s.hasNexus(id)
	})
}

// give gives the image to another gateway: what is under way ends, what comes is
// sent there.
func (i *image) give(ctx context.Context, to, why string) error {
	err := state.ChangeImageOwner(ctx, i.s.docs, i.uuid, func(w *state.ImageOwner) { w.Gateway, w.Session = to, 0 })
	if err != nil {
		return err
	}
	if _, err := i.s.view.readOwners(ctx); err != nil {
		return err
	}
	o, err := i.leave(ctx)
	if err != nil {
		return err
	}
	i.s.conf.Logger.Info("handed an image over to another gateway", "image", i.name(), "to", to, "why", why, "incarnation", i.s.view.incarnation)
	return i.close(o)
}

// leave has all units send their commands to whoever has the image next, and returns it.
func (i *image) leave(ctx context.Context) (Image, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for u, r := range i.units {
		if err := u.SetRemote(ctx, r); err != nil {
			return nil, err
		}
	}
	o := *i.own.Swap(nil)
	i.size.Store(o.Size())
	return o, nil
}

// closeTimeout bounds the wait for an image to be given up; that goes on otherwise.
const closeTimeout = 5 * time.Second

func (i *image) close(o Image) error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	return o.Close(ctx)
}

// stop ends the use of the image. No command of its units runs any more.
func (i *image) stop() error {
	i.cancel()
	<-i.ended
	i.tasks.Wait()
	i.setDelegatedImage(nil)
	if o := i.own.Swap(nil); o != nil {
		return i.close(*o)
	}
	return nil
}

// attach has a unit use the image, wherever that is.
func (i *image) attach(ctx context.Context, u *scsi.Unit, id uint64, block uint32) error {
	r := &route{i: i, unit: id, block: block}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.units[u] = r
	if port := i.s.view.activePort(i.uuid); port != 0 {
		u.SetActive(port)
	}
	if i.own.Load() == nil {
		return u.SetRemote(ctx, r)
	}
	return i.arrive(ctx, u, i.s.view.ports())
}

func (i *image) detach(u *scsi.Unit) {
	i.mu.Lock()
	defer i.mu.Unlock()
	delete(i.units, u)
}

// id returns the UUID of the image, "" for none.
func (i *image) id() string {
	if i == nil {
		return ""
	}
	return i.uuid
}

// rename notes what the image is called now.
func (i *image) rename(source string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.source = source
}

func (i *image) Size() uint64 {
	if o := i.own.Load(); o != nil {
		return (*o).Size()
	}
	return i.size.Load()
}

// Regions implements scsi.Shared: an image may be several logical units.
func (i *image) Regions() *scsi.Regions { return &i.regions }

func (i *image) BlockSize() uint32 { return i.block }

// moved returns the error of a device, or reports that the image has moved. A handover waits for all running commands,
// so the error then belongs to a command that came too late. If the incarnation has ended instead, the outcome of the
// command is unknown.
func (i *image) moved(o *Image, err error) error {
	if err != nil && i.own.Load() != o && i.s.view.valid() {
		return scsi.ErrMoved
	}
	return err
}

// ReadAt implements scsi.Device. EXTENDED COPY reads from wherever the device is.
func (i *image) ReadAt(ctx context.Context, p []byte, off uint64) error {
	if o := i.own.Load(); o != nil {
		return i.moved(o, (*o).ReadAt(ctx, p, off))
	}
	return i.copy(ctx, 0x88, p, off, false)
}

// WriteAt implements scsi.Device. EXTENDED COPY writes to wherever the device is.
func (i *image) WriteAt(ctx context.Context, p []byte, off uint64, sync bool) error {
	if o := i.own.Load(); o != nil {
		return i.moved(o, (*o).WriteAt(ctx, p, off, sync))
	}
	return i.copy(ctx, 0x8a, p, off, sync)
}

// copy reads or writes a device that is elsewhere, with READ(16) or WRITE(16).
func (i *image) copy(ctx context.Context, op byte, p []byte, off uint64, sync bool) error {
	u := scsi.CopyOf(ctx)
	i.mu.Lock()
	r := i.units[u]
	i.mu.Unlock()
	if u == nil || r == nil {
		return scsi.ErrMoved // a command that is sent there as a whole
	}
	cdb := make([]byte, 16)
	cdb[0] = op
	if sync {
		cdb[1] = 0x08 // FUA
	}
	binary.BigEndian.PutUint64(cdb[2:], off/uint64(r.block))
	binary.BigEndian.PutUint32(cdb[10:], uint32(len(p))/r.block)
	c := &scsi.Command{CDB: cdb}
	if op == 0x88 {
		c.InMax = uint32(len(p))
	} else {
		c.Out = p
	}
	a, err := scsi.ForwardCopy(ctx, r, c)
	if err != nil {
		return err
	}
	if a.Status != scsi.Good {
		return ashlar.E("copy", ashlar.IO, i.name(), errors.New("a SCSI command that is part of a copy between logical units failed on the gateway that owns the image"))
	}
	copy(p, a.In)
	return nil
}

func (i *image) Zero(ctx context.Context, off, n uint64) error {
	o := i.own.Load()
	if o == nil {
		return scsi.ErrMoved
	}
	return i.moved(o, (*o).Zero(ctx, off, n))
}

func (i *image) ZeroSync(ctx context.Context, ranges ...[2]uint64) error {
	o := i.own.Load()
	if o == nil {
		return scsi.ErrMoved
	}
	return i.moved(o, (*o).ZeroSync(ctx, ranges...))
}

func (i *image) Sync(ctx context.Context) error {
	o := i.own.Load()
	if o == nil {
		return scsi.ErrMoved
	}
	return i.moved(o, (*o).Sync(ctx))
}

func (i *image) Data(ctx context.Context, off, n uint64) ([][2]uint64, error) {
	o := i.own.Load()
	if o == nil {
		return nil, scsi.ErrMoved
	}
	runs, err := (*o).Data(ctx, off, n)
	return runs, i.moved(o, err)
}
