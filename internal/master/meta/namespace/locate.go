package namespace

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// locateInodes evaluates wire.LocateInodes.
func (o *Op) locateInodes(m *wire.LocateInodes) (wire.Message, error) {
	o.Name = "locate"
	reply := &wire.InodeLocations{List: make([]wire.Location, len(m.Inodes))}
	for n, ino := range m.Inodes {
		i, err := o.Inode(ino)
		if errors.Is(err, ashlar.Stale) || err == nil && !HasName(i) {
			continue
		} else if err != nil {
			return nil, err
		}
		var l Listed
		if found, err := key.Load(o.Tx, key.Cookie(i.Parent, i.Cookie), &l); err != nil {
			return nil, err
		} else if found && l.Inode == ino {
			reply.List[n] = wire.Location{Parent: i.Parent, Name: l.Name}
		}
	}
	return reply, nil
}
