package client

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"os"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/blockdev"
	"github.com/ashlarfs/ashlar/internal/volume/intent"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// bootID identifies the current boot of this machine. It is 0 if the system does not report one.
var bootID = sync.OnceValue(func() uint64 {
	text, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return 0
	}
	sum := sha256.Sum256(text)
	return binary.LittleEndian.Uint64(sum[:])
})

// openIntent reads the writer record of an image that the client has just opened as its owner.
func (i *Image) openIntent(ctx context.Context, name string, o OpenImage) (err error) {
	c := i.c
	options := intent.Options{
		Inode: i.inode, Device: i.d, Remote: o.Remote, LastLoss: c.data.LastLoss, Clock: cmp.Or(c.conf.internal.Clock, clock.Real),
		Do: func(ctx context.Context, body, reply wire.Message) error {
			err := c.meta.DoIn(ctx, i.owner.session, ashlar.Cred{Checked: true}, body, reply)
			if errors.Is(err, ashlar.OutcomeUnknown) { // the session has expired
				return i.owner.wasLost()
			}
			return err
		},
	}
	if c.conf.Dial == nil { // a simulation must not depend on its machine
		options.Boot = bootID()
	}
	if o.Ticket != nil {
		options.ID = o.Ticket.Number
	}
	if i.intent, err = intent.Open(ctx, options); err != nil {
		return err
	}
	switch r := o.Resume; {
	case o.Ticket != nil:
		return i.redeem(name, o.Ticket)
	case r == nil:
	case r.intent == nil:
		return ashlar.E("resume image", ashlar.Invalid, name, errors.New("the earlier image was opened read-only"))
	case !i.intent.Continues(r.intent):
		return ashlar.E("resume image", ashlar.Fenced, name, errors.New("another client has changed the image in the meantime"))
	}
	return nil
}

// write calls change when the writer record allows it. durable means that change syncs its own data.
func (i *Image) write(durable bool, change func() error) error {
	if i.intent == nil { // a read-only device refuses the change
		return change()
	}
	return i.intent.Write(durable, change)
}

// durably calls change and syncs its writes. Unlike Sync, it does not consume the report of a loss.
func (i *Image) durably(ctx context.Context, change func() error) error {
	if i.intent == nil { // a read-only device refuses the change
		return change()
	}
	return i.intent.Durably(ctx, change)
}

// imageData is the part of object.Store that images use.
type imageData interface {
	blockdev.Data
	LastLoss(context.Context, ashlar.PGID) (ashlar.Epoch, error)
}
