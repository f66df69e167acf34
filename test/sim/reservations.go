package sim

import (
	"encoding/binary"
	"fmt"
	"maps"
	"strconv"
	"sync"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// reservation is who has a logical unit for itself, as far as that is sure: whoever was
// granted it, until somebody asks for a change. Nobody else writes there meanwhile.
type reservation struct {
	mu      sync.Mutex
	changes uint64     // that were asked for
	holder  *initiator // nil if nobody is sure to be
	takes   int        // how often the logical unit had been taken over when it was granted
	// open are the changes that may come yet, and who asked for them.
	open map[uint64]*initiator
}

// ask begins a change.
func (x *reservation) ask(who *initiator) (number uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.open == nil {
		x.open = map[uint64]*initiator{}
	}
	x.holder = nil
	x.changes++
	x.open[x.changes] = who
	return x.changes
}

// refuse ends a change that was not made.
func (x *reservation) refuse(number uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.open, number)
}

// made ends a change, after which none comes that the same initiator gave up before.
func (x *reservation) made(who *initiator) {
	x.mu.Lock()
	defer x.mu.Unlock()
	maps.DeleteFunc(x.open, func(_ uint64, by *initiator) bool { return by == who })
}

// read notes that an initiator was told, after it had made a change, that it has the
// logical unit. That is sure if nobody else has asked for a change since.
func (x *reservation) read(who *initiator, number uint64) {
	takes := who.c.takeovers.count(diskSources[1])
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(x.open) == 0 && number == x.changes {
		x.holder, x.takes = who, takes
	}
}

// owes tells whether a change of the initiator may come yet.
func (x *reservation) owes(who *initiator) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, by := range x.open {
		if by == who {
			return true
		}
	}
	return false
}

// standing returns what has to be the same before and after a write.
func (x *reservation) standing() (holder *initiator, number uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.holder, x.changes
}

// key is an initiator's reservation key.
func (i *initiator) key() uint64 { return uint64(i.client.id) }

// order sends PERSISTENT RESERVE OUT for a write exclusive reservation that outlives a
// loss of power.
func (i *initiator) order(action byte, key, other uint64) (number uint64, err error) {
	const writeExclusive, persist = 1, 1
	list := make([]byte, 24)
	binary.BigEndian.PutUint64(list, key)
	binary.BigEndian.PutUint64(list[8:], other)
	if action == prRegister {
		list[20] = persist
	}
	if action != prRegister { // that changes nobody's reservation
		number = i.c.reserved.ask(i)
	}
	r, err := i.do(&iscsitest.Command{LUN: i.lunOf(diskBlocks), CDB: []byte{opReserveOut, action, writeExclusive, 0, 0, 0, 0, 0, 24, 0}, Out: list})
	switch {
	case err != nil:
		return 0, err
	case r.Status == statusGood:
		i.c.reserved.made(i)
		return number, nil
	case r.Status == statusConflict:
		i.c.reserved.refuse(number)
	}
	exRequestError.applies(r.Status != statusConflict)
	return 0, fmt.Errorf("%w: status %d, sense %x", errNotDone, r.Status, r.Sense)
}

// reserve has the last block be written by this initiator alone, whoever had it so; or by
// everybody, if it has it already.
func (i *initiator) reserve() {
	if _, err := i.order(prRegister, 0, i.key()); err != nil {
		return
	}
	holder, err := i.readReservation()
	if err != nil {
		return
	}
	var number uint64
	switch {
	case holder == 0:
		number, err = i.order(prReserve, i.key(), 0)
	case holder == i.key() && i.rng.IntN(2) == 0:
		number, err = i.order(prRelease, i.key(), 0)
	default:
		number, err = i.order(prPreempt, i.key(), holder)
	}
	if err == nil {
		if holder, err = i.readReservation(); err == nil && holder == i.key() {
			i.c.reserved.read(i, number)
		}
	}
	i.c.trace.add("%s changes the reservation: %v", i.name, err)
}

// readReservation returns the key of who has the last block reserved, 0 for nobody.
func (i *initiator) readReservation() (holder uint64, err error) {
	r, err := i.do(&iscsitest.Command{LUN: i.lunOf(diskBlocks), CDB: []byte{opReserveIn, prReadReservation, 0, 0, 0, 0, 0, 0, 24, 0}, In: 24})
	switch {
	case err != nil:
		return 0, err
	case r.Status != statusGood:
		exRequestError.count()
		return 0, errNotDone
	case len(r.In) < 16:
		return 0, nil
	}
	return binary.BigEndian.Uint64(r.In[8:]), nil
}

// checkReservation compares the reservation with what is sure of it when nobody changes it
// any more.
func (i *initiator) checkReservation() error {
	var key uint64
	if err := eventually(repairTimeout, func() (err error) { key, err = i.readReservation(); return err }); err != nil {
		return fmt.Errorf("read of the reservation at the end: %w", err)
	}
	if h, _ := i.c.reserved.standing(); h != nil && h.key() != key {
		return fmt.Errorf("%s had reserved %s, and %d has it at the end", h.name, i.keyOf(diskBlocks), key)
	}
	return nil
}

// useReserved reads the last block, or writes it if no other has it reserved.
func (i *initiator) useReserved() {
	holder, number := i.c.reserved.standing()
	kind := history.BlockWrite
	if i.rng.IntN(3) == 0 || i.c.unanswered.full(i.keyOf(diskBlocks)) {
		kind = history.BlockRead
	}
	a := i.prepare(kind, diskBlocks, i.value())
	i.ask([]*asking{a})
	h, n := i.c.reserved.standing()
	if kind == history.BlockRead || holder == nil || holder == i || h != holder || n != number {
		return
	}
	if a.refused {
		i.c.takeovers.refused(&i.c.reserved)
	} else if a.done {
		i.wrong("%s was written by %s while %s had it reserved", a.Key, i.name, holder.name)
	}
}

// activate has the disk come to the gateway in use, with SET TARGET PORT GROUPS.
func (i *initiator) activate() {
	if i.login() != nil {
		return
	}
	group, err := strconv.Atoi(i.conn.Keys["TargetPortalGroupTag"])
	if err != nil {
		i.wrong("no port group: %v", err)
		return
	}
	to := i.paths[i.path]
	r, err := i.do(&iscsitest.Command{
		LUN: i.lunOf(0), CDB: []byte{0xa4, 0x0a, 0, 0, 0, 0, 0, 0, 0, 8, 0, 0}, Out: []byte{0, 0, 0, 0, 0, 0, byte(group >> 8), byte(group)},
	})
	what := fmt.Sprint(err)
	if err == nil {
		what = fmt.Sprintf("status %d, sense %x", r.Status, r.Sense)
	}
	i.c.trace.add("%s has the disk come to %s: %s", i.name, to, what)
}

// Of SPC-4.
const (
	opReserveIn       = 0x5e
	opReserveOut      = 0x5f
	prReadReservation = 1
	prReserve         = 1
	prRelease         = 2
	prPreempt         = 4
	prRegister        = 6 // and ignore the key that there was
	statusGood        = 0
	statusConflict    = 0x18
)
