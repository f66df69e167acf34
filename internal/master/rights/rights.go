// Package rights decides what a key that does not administer may ask the masters, and what it is
// told. It takes the client for one that sends anything. docs/internals/protocol/rights.md has the rules
// in words.
//
//	request --Check--> served --Show--> answer
//
// It reads the state and keeps nothing. Whose a session is, and how much a key has in use, is
// its caller's.
package rights

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Open tells whether a key may send requests of a kind at all.
func Open(k wire.Kind) bool { return k == (&wire.Operation{}).Kind() || rules[k].where&alone != 0 }

// Check refuses a request that a key may not make. It changes one that is to be served as less
// than it asks for: root is squashed, and claims to what is not the key's are dropped.
//
// An inode that is not there passes, so that it is refused as it is to everybody. An operation
// is therefore checked again with the state that it is evaluated on.
func Check(tx key.Tx, h *wire.Principal, m wire.Message) error {
	c, where := &check{tx: tx, key: h}, alone
	if o, ok := m.(*wire.Operation); ok {
		c.op, m, where = o, o.Body, inSession
	}
	r := rules[m.Kind()]
	if h.Kind != wire.PrincipalKey || r.where&where == 0 || c.op != nil && c.op.For.ID != 0 {
		c.forAdministrators()
		return c.err
	}
	if c.op != nil && h.Squash {
		c.squash()
	}
	r.check(c, m)
	return c.err
}

// check is a request being looked at. The first error sticks.
type check struct {
	tx  key.Tx
	key *wire.Principal
	op  *wire.Operation // nil for a request outside of a session
	err error

	loaded *namespace.Inode // the last: a journal names one directory again and again

	volume     ashlar.VolumeID // the last, likewise
	volumeName string

	uuids map[string]map[string]bool // the results of uuidsOf
}

func (c *check) fail(err error) { c.err = cmp.Or(c.err, err) }

func (c *check) refuse(kind ashlar.Kind, format string, args ...any) {
	c.fail(ashlar.E("", kind, "", fmt.Errorf("key %s %s", c.key.Name, fmt.Sprintf(format, args...))))
}

func (c *check) forAdministrators() {
	c.refuse(ashlar.Permission, "is not an administrator key; create one with `ashlar key create --admin`")
}

// inode returns an inode, nil if there is none.
func (c *check) inode(ino ashlar.Inode) *namespace.Inode {
	if c.loaded != nil && c.loaded.Attr.Inode == ino {
		return c.loaded
	}
	if ino == 0 {
		return nil
	}
	i := new(namespace.Inode)
	if ok, err := key.Load(c.tx, key.Inode(ino), i); !ok || err != nil {
		c.fail(err)
		return nil
	}
	i.Attr.Inode, c.loaded = ino, i
	return i
}

func (c *check) hasVolume(id ashlar.VolumeID) bool {
	return len(c.key.Volumes) == 0 || slices.Contains(c.key.Volumes, id)
}

// hasNamed tells whether there is a volume of a name, and it is the key's.
func (c *check) hasNamed(volume string) bool {
	id, ok, err := key.LoadNumber(c.tx, key.VolumeName(volume))
	c.fail(err)
	return ok && c.hasVolume(ashlar.VolumeID(id))
}

// finds refuses other volumes, without telling which there are.
func (c *check) finds(m *wire.FindVolume) {
	if len(c.key.Volumes) > 0 && !c.hasNamed(m.Name) {
		c.refuse(ashlar.Permission, "has no access to volume %s; `ashlar volume list` shows the volumes that it can access", ashlar.Printable(m.Name))
	}
}

// sees refuses inodes of other volumes.
func (c *check) sees(inos ...ashlar.Inode) {
	if len(c.key.Volumes) == 0 {
		return
	}
	for _, ino := range inos {
		if i := c.inode(ino); i != nil && !c.hasVolume(i.Volume) {
			c.refuse(ashlar.Permission, "has no access to this volume")
		}
	}
}

// changes is sees for a change, or for keeping readers out.
func (c *check) changes(inos ...ashlar.Inode) {
	if c.sees(inos...); c.key.ReadOnly {
		c.refuse(ashlar.ReadOnly, "is read-only")
	}
	for _, ino := range inos {
		if _, hidden := c.imagePool(ino); hidden && !c.key.Provisions() {
			c.refuse(ashlar.Permission, "is not an administrator key, so it cannot modify image files directly; open the image as its owner to write to it")
		}
	}
}

// uses is changes or sees.
func (c *check) uses(ino ashlar.Inode, change bool) {
	if change {
		c.changes(ino)
	} else {
		c.sees(ino)
	}
}

// mayHold tells whether the key can have come by an inode that it says it has open or leased. One
// that is not there may be in a journal still.
func (c *check) mayHold(ino ashlar.Inode) bool {
	if i := c.inode(ino); i != nil {
		return c.hasVolume(i.Volume)
	}
	r, err := namespace.ReservedFor(c.tx, c.key.ID, ino)
	c.fail(err)
	return r.Has(ino)
}

// hello drops what a session can not have had of the leader before.
func (c *check) hello(m *wire.SessionHello) {
	m.Opens = slices.DeleteFunc(m.Opens, func(ino ashlar.Inode) bool { return !c.mayHold(ino) })
	m.Leases = slices.DeleteFunc(m.Leases, func(l wire.HeldLease) bool {
		return !c.mayHold(l.Inode) || c.key.ReadOnly && l.Mode == wire.LeaseExclusive
	})
}

// returns keeps a lease that was never given from becoming an open file.
func (c *check) returns(m *wire.ReturnLeases) {
	for i := range m.Leases {
		l := &m.Leases[i]
		l.Open = l.Open && c.mayHold(l.Inode)
	}
}
