package nbdimage

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// reclaimAfter is how long an idle Disk leaves the image to the client that has requested it.
	reclaimAfter = time.Second
	// reopenPause separates the attempts to open an image while the session is being replaced.
	reopenPause = 20 * time.Millisecond
)

// DiskState is the part of a Disk that must survive a restart of the server.
type DiskState struct {
	Ticket client.ImageTicket `json:"ticket"`
	Fenced bool               `json:"fenced"`
}

// Disk is an image as the nbd.Device of one client, such as a QEMU process.
//
//	reading --first write--> writing --a migration's destination writes, or a failover--> fenced
//	reading --first write, while another client uses the image--> fenced
//
// A reading Disk does not own the image, and caches nothing. A writing Disk serves every request as the
// owner, so that a flush reports the loss of writes from before a restart. It releases the image on request
// and when its session expires, and reclaims it if no other client has written. A fenced Disk fails every request.
type Disk struct {
	id   Identity
	save func(DiskState) error
	log  *slog.Logger

	ctx     context.Context // of the background tasks
	cancel  context.CancelFunc
	tasks   sync.WaitGroup
	current atomic.Pointer[client.Image] // keeps its size after it is closed; changed under mu

	mu     sync.RWMutex // held shared during a request
	access access       // that current gives
	state  DiskState
}

type access int

const (
	closed access = iota
	reader
	owner
)

// NewDiskState returns the state of a new client. migration says that it is the destination of a live migration.
func NewDiskState(migration bool) DiskState {
	return DiskState{Ticket: client.ImageTicket{Migration: migration}}
}

// OpenDisk returns the Disk of a new client if state comes from NewDiskState, and else continues an earlier Disk.
// The Disk calls save before it relies on a new state.
func OpenDisk(ctx context.Context, id Identity, state DiskState, save func(DiskState) error, log *slog.Logger) (*Disk, error) {
	image, err := id.open(ctx, client.OpenImage{ReadOnly: true})
	if err != nil {
		return nil, err
	}
	if migration := state.Ticket.Migration; state == NewDiskState(migration) {
		if state.Ticket, err = image.NewTicket(ctx); err == nil {
			state.Ticket.Migration = migration
			err = save(state)
		}
		if err != nil {
			return nil, errors.Join(err, image.Close(ctx))
		}
	}
	d := &Disk{id: id, save: save, log: log, access: reader, state: state}
	d.current.Store(image)
	d.ctx, d.cancel = context.WithCancel(context.Background())
	if state.Ticket.Used {
		d.tasks.Go(d.reclaim)
	}
	return d, nil
}

// Close syncs and releases the image. No request may be in progress.
func (d *Disk) Close() {
	d.cancel()
	d.tasks.Wait()
	d.release(d.current.Load())
}

func (d *Disk) Size() uint64 { return d.current.Load().Size() }

func (d *Disk) BlockSize() uint32 { return d.current.Load().BlockSize() }

func (d *Disk) Throttle(n int) time.Duration { return d.current.Load().Throttle(n) }

func (d *Disk) LimitsChanged() <-chan struct{} { return d.current.Load().LimitsChanged() }

func (d *Disk) ReadAt(ctx context.Context, p []byte, off uint64) error {
	return d.use(ctx, reader, func(i *client.Image) error { return i.ReadAt(ctx, p, off) })
}

func (d *Disk) Data(ctx context.Context, off, n uint64) (runs [][2]uint64, err error) {
	err = d.use(ctx, reader, func(i *client.Image) (err error) {
		runs, err = i.Data(ctx, off, n)
		return err
	})
	return runs, err
}

func (d *Disk) WriteAt(ctx context.Context, p []byte, off uint64, sync bool) error {
	return d.use(ctx, owner, func(i *client.Image) error { return i.WriteAt(ctx, p, off, sync) })
}

func (d *Disk) Zero(ctx context.Context, off, n uint64) error {
	return d.use(ctx, owner, func(i *client.Image) error { return i.Zero(ctx, off, n) })
}

func (d *Disk) ZeroSync(ctx context.Context, ranges ...[2]uint64) error {
	return d.use(ctx, owner, func(i *client.Image) error { return i.ZeroSync(ctx, ranges...) })
}

func (d *Disk) Sync(ctx context.Context) error {
	return d.use(ctx, reader, func(i *client.Image) error {
		if d.access != owner { // the client has never written
			return nil
		}
		return i.Sync(ctx)
	})
}

// use runs a request with at least the needed access. It repeats the request if the session expires.
func (d *Disk) use(ctx context.Context, need access, request func(*client.Image) error) error {
	for {
		d.mu.RLock()
		if !d.allows(need) {
			d.mu.RUnlock()
			if err := d.acquire(ctx, need); err != nil {
				return err
			}
			continue
		}
		image := d.current.Load()
		err := request(image)
		d.mu.RUnlock()
		if !errors.Is(err, ashlar.NoSession) {
			return err
		}
		d.release(image)
	}
}

// allows reports whether the current image can serve a request. d.mu must be held.
func (d *Disk) allows(need access) bool {
	t := &d.state.Ticket
	return d.access == owner || d.access == need && !t.Used && !d.state.Fenced && d.current.Load().Object() == uint64(t.Inode)
}

// acquire opens the image with at least the needed access.
func (d *Disk) acquire(ctx context.Context, need access) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.allows(need) {
		return nil
	}
	if d.state.Fenced {
		return ashlar.E("use image", ashlar.Fenced, d.id.Name, errors.New("another client has the image, or the image was rolled back; stop this client"))
	}
	open := d.openReader
	if need == owner || d.state.Ticket.Used {
		open = d.openOwner
	}
	err := open(ctx)
	if errors.Is(err, ashlar.Fenced) {
		d.log.Info("nbd: client fenced; all its requests fail from now on", "err", err)
		d.state.Fenced = true
		_ = d.save(d.state) // the ticket stays invalid in any case
	} else if err != nil && ctx.Err() == nil {
		d.log.Warn("nbd: cannot open the image", "err", err)
	}
	return err
}

func (d *Disk) openReader(ctx context.Context) error {
	image, err := d.id.open(ctx, client.OpenImage{ReadOnly: true})
	if err != nil {
		return err
	}
	if d.replace(image, reader); !d.allows(reader) {
		return ashlar.E("open image", ashlar.Fenced, d.id.Name, errors.New("the image was rolled back"))
	}
	return nil
}

func (d *Disk) openOwner(ctx context.Context) error {
	began, state := time.Now(), d.state
	image, err := d.id.open(ctx, client.OpenImage{Ticket: &state.Ticket})
	if err != nil {
		return err
	}
	if state != d.state {
		if err := d.save(state); err != nil {
			return errors.Join(err, image.Close(ctx))
		}
	}
	d.state = state
	d.replace(image, owner)
	d.log.Info("nbd: took ownership of the image", "after", time.Since(began).Round(time.Millisecond))
	d.tasks.Go(func() {
		_ = image.AwaitHandover(d.ctx) // after an error, this owner would miss a later request
		d.release(image)
		if clock.Sleep(d.ctx, clock.Real, reclaimAfter) {
			d.reclaim()
		}
	})
	return nil
}

// reclaim owns the image again without waiting for a request, so that the image of an idle guest cannot
// be deleted or rolled back. After a failure, the next request tries again.
func (d *Disk) reclaim() { _ = d.acquire(d.ctx, owner) }

// release waits for the requests in progress, and closes image if it is still the current one.
func (d *Disk) release(image *client.Image) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.current.Load() == image {
		d.replace(image, closed)
	}
}

// replace closes the current image, and sets the next one. d.mu must be held.
func (d *Disk) replace(next *client.Image, a access) {
	if d.access != closed {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		// After a failed sync the writer record stays, so the client's next flush reports any loss.
		if err := d.current.Load().Close(ctx); err != nil {
			d.log.Warn("nbd: cannot close the image cleanly", "err", err)
		}
	}
	d.current.Store(next)
	d.access = a
}
