package service

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
)

// An image comes to the gateway through which it is used, if that is another for a
// while: over followWindows in a row, each of followEvery, at least followShare of
// 100 commands came through that one, and there were followLeast of them. Initiators
// that use two paths at once, or two initiators on two paths, move nothing.
const (
	followEvery   = 5 * time.Second
	followWindows = 6
	followShare   = 90
	followLeast   = 50
)

// use counts the commands of an image by the port that they came through.
type use struct {
	mu     sync.Mutex
	counts map[uint16]int
	began  time.Time
	port   uint16 // that had most in the last windows
	inRow  int
}

// count notes n commands.
func (u *use) count(port uint16, n int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.counts == nil {
		u.counts = map[uint16]int{}
	}
	u.counts[port] += n
}

// look ends a window when it is time, and returns the port that the image should
// follow, 0 for none.
func (u *use) look(now time.Time) uint16 {
	u.mu.Lock()
	defer u.mu.Unlock()
	if now.Sub(u.began) < followEvery {
		return 0
	}
	all, most, port := 0, 0, uint16(0)
	for p, n := range u.counts {
		if all += n; n > most {
			most, port = n, p
		}
	}
	clear(u.counts)
	u.began = now
	if all < followLeast || most*100 < followShare*all {
		port = 0
	}
	if port == 0 || port != u.port {
		u.port, u.inRow = port, 0
	}
	if port != 0 {
		u.inRow++
	}
	if u.inRow < followWindows {
		return 0
	}
	u.inRow = 0
	return port
}

// follow has the image go where it is used, unless an administrator has said where it
// belongs.
func (i *image) follow(ctx context.Context) {
	port := i.used.look(time.Now())
	if port == 0 || i.own.Load() == nil || port == i.s.view.port {
		return
	}
	for _, g := range i.s.view.others() {
		if g.Port != port {
			continue
		}
		follows := false
		err := state.ChangeImageOwner(ctx, i.s.docs, i.uuid, func(o *state.ImageOwner) {
			if follows = o.Wanted == "" || o.Followed; follows {
				o.Wanted, o.Followed = g.Name, true
			}
		})
		if !follows {
			return
		}
		i.s.conf.Logger.Info("moving an image to the gateway that receives most of its commands", "image", i.name(), "to", g.Name, "err", err)
	}
}

// activate has the image go to the gateway of a port group, as an initiator asks for
// with SET TARGET PORT GROUPS. One that has just come to another stays there:
// initiators on two paths do not make it go back and forth.
func (i *image) activate(ctx context.Context, group uint16) error {
	view := i.s.view
	name := view.named(group)
	if name == "" {
		return ashlar.E("move image", ashlar.NotExist, "port group", nil)
	}
	var refused error
	err := state.ChangeImageOwner(ctx, i.s.docs, i.uuid, func(o *state.ImageOwner) {
		refused = nil
		switch {
		case o.Wanted == name:
		case o.Wanted != "" && !o.Followed:
			refused = ashlar.E("move image", ashlar.Permission, i.name(), errors.New("an administrator has assigned the image to another gateway"))
		case o.Wanted != "" && lately(o.Since, stableAfter):
			// Not Busy: Linux holds all I/O while it repeats the command. Meanwhile multipathd switches to
			// the other group, and the image goes back and forth for ever. After a failure Linux continues.
			refused = ashlar.E("move image", ashlar.Permission, i.name(), errors.New("the image moved a moment ago; try again in a few seconds"))
		default: // from now on, though it may take a while to go
			o.Wanted, o.Followed, o.Since = name, true, time.Now().Unix()
		}
	})
	if err == nil {
		err = refused
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, activateMax)
	defer cancel()
	for view.activePort(i.uuid) != group {
		next := view.next()
		if view.activePort(i.uuid) == group {
			break
		}
		select {
		case <-next:
		case <-ctx.Done():
			return ashlar.E("move image", ashlar.Timeout, i.name(), nil)
		}
	}
	return nil
}

// lately tells whether a time in seconds after 1970, by the clock of any gateway, is less
// than d away.
func lately(since int64, d time.Duration) bool { return time.Since(time.Unix(since, 0)).Abs() < d }

// activateMax is how long an initiator waits for an image to have moved.
const activateMax = 10 * time.Second
