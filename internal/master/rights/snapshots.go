package rights

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// seesVolume refuses other volumes.
func (c *check) seesVolume(id ashlar.VolumeID) {
	if !c.hasVolume(id) {
		c.refuse(ashlar.Permission, "has no access to this volume")
	}
}

// createsSnapshot allows only a temporary snapshot, which ends with the session.
func (c *check) createsSnapshot(m *wire.CreateSnapshot) {
	c.seesVolume(m.Volume)
	if c.changes(); !m.Temporary {
		c.forAdministrators()
	}
}

// deletesSnapshot allows only a temporary snapshot of the same session.
func (c *check) deletesSnapshot(m *wire.DeleteSnapshot) {
	c.seesVolume(m.Volume)
	c.changes()
	all, err := namespace.Snapshots(c.tx, m.Volume)
	c.fail(err)
	for _, s := range all {
		if s.ID == m.ID && (s.Session == 0 || s.Session != c.op.Session) {
			c.forAdministrators()
		}
	}
}
