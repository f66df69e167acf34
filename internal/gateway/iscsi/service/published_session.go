package service

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// imageSession is one iSCSI session of a published image.
type imageSession struct {
	s           *serving
	publication *state.Publication // against which the initiator has authenticated
	record      string
	changed     chan struct{} // the record may have changed

	// open sets these fields in this order.
	unlock func()
	image  Image
	unit   *scsi.Unit
	nexus  atomic.Pointer[scsi.Nexus]
}

var errRevoked = ashlar.E("login", ashlar.NotExist, "", errors.New("the image is no longer published to this initiator"))

func (x *imageSession) start(login context.Context, id scsi.NexusID) (*scsi.Nexus, error) {
	s := x.s
	s.published.add(x)
	s.published.watching.Do(func() { go s.published.watch(s.ctx, s.conf.Cluster) })
	ctx, end := context.WithCancel(s.ctx)
	go func() {
		defer end()
		x.awaitRevocation(ctx)
	}()
	stop := context.AfterFunc(login, end)
	err := x.open(ctx, id)
	stop()
	go func() {
		defer end()
		if err == nil {
			x.serve(ctx)
		}
		x.close()
	}()
	return x.nexus.Load(), err
}

// open acquires the publication's lock before it checks the record. So a concurrent fence either
// waits for this session, or this session sees the revocation.
func (x *imageSession) open(ctx context.Context, id scsi.NexusID) (err error) {
	s, p := x.s, x.publication
	if x.unlock, err = s.conf.Cluster.Share(ctx, p.Lock()); err != nil {
		return err
	}
	if err := x.check(ctx); err != nil {
		return err
	}
	// A read-only session owns the image too, so that the data cannot change under it.
	if x.image, err = s.conf.Cluster.Open(ctx, p.Image, p.UUID, false); err != nil {
		return ashlar.E("login", ashlar.Busy, p.Image, fmt.Errorf("cannot open the image, which another session or client may own: %w", err))
	}
	if !s.view.valid() { // the lock and the image must belong to one session with the masters (I-7)
		return ashlar.E("login", ashlar.NotReady, p.Image, errStandby)
	}
	x.unit, err = scsi.NewUnit(ctx, scsi.Config{
		ID: admin.UnitID(ashlar.ClusterID{}, p.Identity()), ReadOnly: p.ReadOnly, Thin: true, StateStore: s.stateStore(p.UUID), Ports: s.view.targetPorts,
	}, x.image)
	if err != nil {
		return err
	}
	if err := x.unit.Lost(ctx, func(scsi.NexusID) bool { return true }); err != nil {
		return err
	}
	target := scsi.NewTarget(state.PublishedTarget(p.Image))
	target.SetGroups([]scsi.PortGroup{{ID: 1, Ports: []uint16{id.Port}}})
	if err := target.AddUnit(0, x.unit); err != nil {
		return err
	}
	n, err := target.Open(ctx, id)
	x.nexus.Store(n)
	return err
}

// check reads the record. It fails with errRevoked if the publication has ended.
func (x *imageSession) check(ctx context.Context) error {
	now, err := state.FindPublication(ctx, x.s.docs, x.publication.Image)
	if err == nil && (now.Revoked || !now.Is(x.publication)) {
		return errRevoked
	}
	return err
}

func (x *imageSession) notify() {
	select {
	case x.changed <- struct{}{}:
	default:
	}
}

// awaitRevocation returns when the publication or ctx has ended.
func (x *imageSession) awaitRevocation(ctx context.Context) {
	for ctx.Err() == nil {
		select {
		case <-x.changed:
		case <-ctx.Done():
			return
		}
		if err := x.check(ctx); errors.Is(err, errRevoked) {
			x.s.conf.Logger.Info("closing an iSCSI session because its image was unpublished", "image", x.publication.Image, "initiator", x.publication.Initiator)
			return
		} else if err != nil {
			clock.Sleep(ctx, clock.Real, againAfter)
			x.notify()
		}
	}
}

// serve reports new sizes until the session or ctx ends. No command runs after it has returned.
func (x *imageSession) serve(ctx context.Context) {
	n := x.nexus.Load()
	defer n.Close()
	tick := time.NewTicker(againAfter)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			x.unit.Resized()
		case <-n.Closed():
			return
		case <-ctx.Done():
			return
		}
	}
}

// close releases the publication's lock last, so the image is synced and free when a fence returns.
func (x *imageSession) close() {
	if x.image != nil {
		if err := x.image.Close(context.Background()); err != nil {
			x.s.conf.Logger.Warn("cannot close a published image cleanly", "image", x.publication.Image, "err", err)
		}
	}
	if x.unlock != nil {
		x.unlock()
	}
	x.s.published.remove(x)
}
