package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// handoverMode is the mode in which the destination of a migration, or an owner that resumes, requests an
	// image's lock. It conflicts with itself and with EX, and lets the owner tell a handover from other requests.
	handoverMode = PW
	// A new ticket waits for the owner in rounds. Each round needs a reply from the masters, so an outage
	// uses up only one round. failoverRounds outlast the session of an owner that has failed.
	handoverRound  = 2 * time.Second
	handoverRounds = 15
	failoverRounds = 6
	// handoverPoll is how often an owner looks for a handover while a request in mode EX hides it.
	handoverPoll = 250 * time.Millisecond
)

// ImageTicket is a fencing token for one user of an image, such as a virtual machine's process. With
// tickets an image moves one way, from older users to newer users. See [OpenImage.Ticket].
//
// A ticket does not depend on a session. You can store it, and use it after a restart.
type ImageTicket struct {
	Number uint64       `json:"number"` // increases with each new ticket
	Inode  ashlar.Inode `json:"inode"`  // the image's data, which a rollback replaces
	Writer uint64       `json:"writer"` // the image's last writer when the ticket was issued
	Used   bool         `json:"used"`   // Client.OpenImage has succeeded with this ticket
	// Migration declares that the user continues the work of the image's owner, which has stopped writing
	// before the ticket is used. Such a ticket asks the owner to hand the image over (see [Image.AwaitHandover]),
	// and waits 30 seconds for it.
	//
	// Any other ticket never disturbs an owner. It waits 12 seconds in case the owner has failed, and then
	// fails with [ashlar.Fenced]. Discard it then, because its user may have cached outdated blocks.
	Migration bool `json:"migration,omitempty"`
}

// admits reports whether the ticket is valid for an image with the given data and last writer. A writer
// without a ticket has a random 64-bit ID, and so counts as newer unless the ticket has recorded it.
func (t *ImageTicket) admits(inode ashlar.Inode, writer uint64) bool {
	return inode == t.Inode && (writer == t.Number || !t.Used && (writer == t.Writer || t.Migration && writer < t.Number))
}

// NewTicket issues a ticket for the image, which may be open read-only. It does not affect the owner.
func (i *Image) NewTicket(ctx context.Context) (ImageTicket, error) {
	var w wire.ImageWriter
	if err := i.c.do(ctx, &wire.GetImageWriter{Inode: i.inode}, &w); err != nil {
		return ImageTicket{}, err
	}
	// The masters number sessions in ascending order, and every key may open one.
	other, err := DialConfig(ctx, i.c.conf)
	if err != nil {
		return ImageTicket{}, err
	}
	session, _, err := other.locks.WaitSession(ctx)
	_ = other.Close(ctx) // otherwise the session expires
	return ImageTicket{Number: uint64(session), Inode: i.inode, Writer: w.ID}, err
}

// requestHandover requests the image's lock for a ticket. It checks the ticket first, so that an outdated
// ticket does not interrupt the owner. The caller must check it again under the lock.
func (c *Client) requestHandover(ctx context.Context, r *imageRecord, t *ImageTicket) (*Lock, error) {
	mode, rounds := EX, failoverRounds
	if t.Migration || t.Used {
		mode, rounds = handoverMode, handoverRounds
	}
	for round := 0; t.Used || round < rounds; round++ {
		var w wire.ImageWriter
		if err := c.do(ctx, &wire.GetImageWriter{Inode: r.Inode}, &w); err != nil {
			return nil, err
		}
		if !t.admits(r.Inode, w.ID) {
			return nil, outdatedTicket(r.Path())
		}
		wait, cancel := context.WithTimeout(ctx, handoverRound)
		l, err := c.Lock(wait, imageLock(r.UUID), mode)
		timedOut := wait.Err() != nil || errors.Is(err, ashlar.Timeout)
		if cancel(); err == nil || !timedOut {
			return l, err
		}
	}
	l, err := c.ownImage(ctx, r.UUID, r.Path(), false) // its error names the owner
	if busy, ok := errors.AsType[*ashlar.Error](err); ok && busy.Kind == ashlar.Busy && !t.Migration {
		err = ashlar.E(busy.Op, ashlar.Fenced, r.Path(), fmt.Errorf("%w, which hands it over only in a live migration; stop one of the two", busy.Err))
	}
	return l, err
}

// redeem checks a ticket under the image's lock, and invalidates all older tickets.
func (i *Image) redeem(name string, t *ImageTicket) error {
	if !t.admits(i.inode, i.intent.Previous()) {
		return outdatedTicket(name)
	}
	if err := i.intent.Claim(); err != nil {
		return err
	}
	t.Used = true
	return nil
}

func outdatedTicket(name string) error {
	return ashlar.E("open image", ashlar.Fenced, name, errors.New("another client has written to the image, or the image was rolled back"))
}

// AwaitHandover waits until the destination of a migration requests the image. Close the image to hand it over.
// The call fails with [ashlar.NoSession] once the client's lease has lapsed. Close the image in that case
// too, and open it again.
func (i *Image) AwaitHandover(ctx context.Context) error {
	if i.owner == nil {
		return ashlar.E("hand over image", ashlar.ReadOnly, i.Info().Name, nil)
	}
	for {
		if mode, err := i.owner.Wanted(ctx); err != nil || mode == handoverMode {
			return err
		}
		if !clock.Sleep(ctx, cmp.Or(i.c.conf.internal.Clock, clock.Real), handoverPoll) {
			return ashlar.E("hand over image", ashlar.Canceled, i.Info().Name, ctx.Err())
		}
	}
}
