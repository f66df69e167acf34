package service

import (
	"encoding/binary"
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/sys/rate"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// initiatorsMax is how many initiators a unit keeps the accounts of. When there
// are more all begin anew.
const initiatorsMax = 1024

// limiter holds a logical unit of a target to its limits.
type limiter struct {
	all  *rate.Limiter // nil without a limit
	each rate.Limit

	mu         sync.Mutex
	initiators map[string]*rate.Limiter
}

func limitOf(l *admin.IOLimits) rate.Limit {
	return rate.Limit{Operations: l.IOPS, Bytes: l.Bandwidth, Burst: l.Burst()}
}

// newLimiter returns what holds a unit to its limits, nil if it has none.
func newLimiter(l *admin.LUN) *limiter {
	none := admin.IOLimits{}
	if l.Limits == none && l.PerInitiator == none {
		return nil
	}
	out := &limiter{initiators: map[string]*rate.Limiter{}}
	if l.Limits != none {
		out.all = rate.New(limitOf(&l.Limits))
	}
	if l.PerInitiator != none {
		out.each = limitOf(&l.PerInitiator)
	}
	return out
}

// take lets a command of an initiator through and returns how long it waits.
func (l *limiter) take(initiator string, n int) time.Duration {
	d := l.all.Take(n)
	if l.each == (rate.Limit{}) {
		return d
	}
	l.mu.Lock()
	one := l.initiators[initiator]
	if one == nil {
		if len(l.initiators) >= initiatorsMax {
			clear(l.initiators)
		}
		one = rate.New(l.each)
		l.initiators[initiator] = one
	}
	l.mu.Unlock()
	return max(d, one.Take(n))
}

// limiters are those of a target, by LUN.
type limiters map[int]*limiter

// limit makes the limiters of a target as it is configured now. Those of units
// whose limits are the same go on.
func (t *target) limit(was *admin.Target) {
	old, now := t.limits.Load(), limiters{}
	for i := range t.LUNs {
		l := &t.LUNs[i]
		var before *admin.LUN
		if was != nil {
			before = was.LUN(l.Number)
		}
		if before != nil && old != nil && before.Limits == l.Limits && before.PerInitiator == l.PerInitiator {
			now[int(l.Number)] = (*old)[int(l.Number)]
		} else {
			now[int(l.Number)] = newLimiter(l)
		}
	}
	t.limits.Store(&now)
}

// admit returns how long a command waits that came to a port of this gateway: not
// here, if another has the image.
func (t *target) admit(port uint16, initiator string, lun [8]byte, n int) time.Duration {
	if i := (*t.images.Load())[unitOf(lun)]; i != nil {
		if i.own.Load() == nil {
			return 0
		}
		i.used.count(port, 1)
	}
	return t.take(initiator, lun, n)
}

// admit returns how long a command of another gateway waits, there.
func (g *guide) admit(m *wire.Forward, c *scsi.Command) time.Duration {
	t := g.targets[m.Target]
	if t == nil {
		return 0
	}
	name, _, _ := strings.Cut(m.Initiator, ",i,")
	return t.take(name, c.LUN, max(len(c.Out), int(c.InMax)))
}

// take lets a command through and returns how long it waits.
func (t *target) take(initiator string, lun [8]byte, n int) (wait time.Duration) {
	if o := t.limitedImage(lun); o != nil {
		wait = o.Throttle(n)
	}
	if l := (*t.limits.Load())[unitOf(lun)]; l != nil {
		wait = max(wait, l.take(initiator, n))
	}
	return wait
}

// backlog returns the result that take would have, without counting a command.
func (t *target) backlog(initiator string, lun [8]byte) (wait time.Duration) {
	if o := t.limitedImage(lun); o != nil {
		wait = o.Backlog()
	}
	if l := (*t.limits.Load())[unitOf(lun)]; l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		wait = max(wait, l.all.Backlog(), l.initiators[initiator].Backlog())
	}
	return wait
}

// backlog is target.backlog for a command that waits on another gateway.
func (g *guide) backlog(m *wire.Forward) time.Duration {
	t := g.targets[m.Target]
	if t == nil {
		return 0
	}
	name, _, _ := strings.Cut(m.Initiator, ",i,")
	return t.backlog(name, [8]byte(binary.BigEndian.AppendUint64(nil, m.LUN)))
}

// limitedImage returns the image of a unit if this gateway owns it and it has limits, and else nil.
func (t *target) limitedImage(lun [8]byte) Image {
	if i := (*t.images.Load())[unitOf(lun)]; i != nil {
		if o := i.own.Load(); o != nil && (*o).Limited() {
			return *o
		}
	}
	return nil
}

// unitOf returns the number that a LUN means, one that no unit has if there is none.
func unitOf(lun [8]byte) int {
	if n, ok := scsi.UnitNumber(lun); ok {
		return n
	}
	return admin.LUNMax + 1
}
