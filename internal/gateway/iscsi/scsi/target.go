package scsi

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
)

// lunMax is the highest LUN: 14 bits (SAM-5 §4.7.7.3).
const lunMax = 1<<14 - 1

// Target is a SCSI target device: logical units by their numbers.
type Target struct {
	name   string
	groups atomic.Pointer[[]PortGroup]

	mu      sync.Mutex // guards what follows; see Unit for the order of locks
	units   map[uint16]*Unit
	none    *Unit // at LUN 0 if no other is
	nexuses map[NexusID]*Nexus
}

// PortGroup is a target port group (SPC-4 §5.16.2).
type PortGroup struct {
	ID uint16
	// Ports are relative target port identifiers, and what stands behind each
	// name of the target in a port's name: "iqn…,t,0x0001".
	Ports []uint16
}

// NewTarget makes a target without logical units, with one group of one port.
// Its name is that of the SCSI target device: of iSCSI the node's name.
func NewTarget(name string) *Target {
	t := &Target{name: name, units: map[uint16]*Unit{}, none: newController(), nexuses: map[NexusID]*Nexus{}}
	t.groups.Store(&[]PortGroup{{ID: 1, Ports: []uint16{1}}})
	return t
}

// Name returns the target's name.
func (t *Target) Name() string { return t.name }

// SetGroups says which target ports there are, on all gateways. Initiators are
// told if they are others (SPC-4 §5.16.2.6).
func (t *Target) SetGroups(groups []PortGroup) {
	t.mu.Lock()
	defer t.mu.Unlock()
	old := *t.groups.Load()
	t.groups.Store(&groups)
	same := slices.EqualFunc(old, groups, func(a, b PortGroup) bool {
		return a.ID == b.ID && slices.Equal(a.Ports, b.Ports)
	})
	if same {
		return
	}
	for _, n := range t.nexuses {
		n.attention(codeAccessStateChanged)
	}
}

// group returns the group of a port.
func (t *Target) group(port uint16) PortGroup {
	for _, g := range *t.groups.Load() {
		if slices.Contains(g.Ports, port) {
			return g
		}
	}
	return PortGroup{}
}

// AddUnit puts a logical unit at a LUN. Initiators are told that there is one
// more. It fails with ashlar.Exist or ashlar.Invalid.
func (t *Target) AddUnit(lun uint16, u *Unit) error {
	return t.change(func() error { return t.add(lun, u) })
}

func (t *Target) add(lun uint16, u *Unit) error {
	if lun > lunMax {
		return ashlar.E("add logical unit", ashlar.Invalid, "LUN "+strconv.Itoa(int(lun)), nil)
	}
	if t.units[lun] != nil {
		return ashlar.E("add logical unit", ashlar.Exist, "LUN "+strconv.Itoa(int(lun)), nil)
	}
	t.units[lun] = u
	return nil
}

// RemoveUnit takes the logical unit at a LUN away. Its commands from this
// target are aborted and have ended when it returns. It fails with
// ashlar.NotExist.
func (t *Target) RemoveUnit(lun uint16) error {
	return t.change(func() error {
		if t.units[lun] == nil {
			return ashlar.E("remove logical unit", ashlar.NotExist, "LUN "+strconv.Itoa(int(lun)), nil)
		}
		delete(t.units, lun)
		return nil
	})
}

// change changes the units, gives every nexus its new paths and tells it
// (SPC-4 §6.33). The paths that are no more have ended when it returns.
func (t *Target) change(f func() error) error {
	t.mu.Lock()
	err := f()
	var gone []*path
	if err == nil {
		units := t.inventory()
		for _, n := range t.nexuses {
			if !n.closing {
				n.attention(codeLUNsChanged)
				gone = append(gone, n.connect(units)...)
				n.find([8]byte{}).notify(codeLUNsChanged) // LUN 0 always exists
			}
		}
	}
	t.mu.Unlock()
	endAll(gone)
	return err
}

// numbered is a logical unit at its LUN.
type numbered struct {
	lun  uint16
	unit *Unit
}

// inventory lists the units in the order of their LUNs. Target.mu must be held.
func (t *Target) inventory() []numbered {
	out := make([]numbered, 0, len(t.units)+1)
	if t.units[0] == nil {
		out = append(out, numbered{0, t.none})
	}
	for lun, u := range t.units {
		out = append(out, numbered{lun, u})
	}
	slices.SortFunc(out, func(a, b numbered) int { return cmp.Compare(a.lun, b.lun) })
	return out
}

// Open begins a nexus. One that has the same name is closed first.
func (t *Target) Open(ctx context.Context, id NexusID) (*Nexus, error) {
	if id.Initiator == "" || len(id.Initiator) > nameMax {
		return nil, ashlar.E("open nexus", ashlar.Invalid, "initiator", nil)
	}
	for {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		t.mu.Lock()
		old := t.nexuses[id]
		if old == nil {
			break
		}
		t.mu.Unlock()
		old.Close()
	}
	defer t.mu.Unlock()
	n := &Nexus{target: t, id: id, way: way(ways.Add(1)), closed: make(chan struct{}), notices: make(chan Notice, noticesMax)}
	n.paths.Store(new([]*path)) // a unit can notify a path before connect has returned
	n.nowhere = newPath(n, nil)
	n.connect(t.inventory())
	t.nexuses[id] = n
	return n, nil
}
