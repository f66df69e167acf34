package leasing

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Visited is a transaction that records the inodes that are read through it. An operation on a
// bucket walks paths, so its message does not name the inodes that decide its result.
type Visited struct {
	meta.Tx
	Inodes []ashlar.Inode
}

func (v *Visited) Get(k []byte) ([]byte, bool) {
	if ino, ok := key.InodeOf(k); ok {
		v.Inodes = append(v.Inodes, ino)
	}
	return v.Tx.Get(k)
}

// AddListed records the files that a listing has shown from their summaries, without reading their inodes.
func (v *Visited) AddListed(reply wire.Message) {
	if page, ok := reply.(*wire.ObjectPage); ok {
		for n := range page.Objects {
			if ino := page.Objects[n].Inode; ino != 0 {
				v.Inodes = append(v.Inodes, ino)
			}
		}
	}
}

// evaluate is meta.Evaluate. An operation on a bucket or the trash is taken back if it has read an inode that
// another session may have changed under an exclusive lease.
func (t *Tables) evaluate(tx Tx, env *meta.Env, o *wire.Operation) (wire.Message, string, error) {
	switch o.Body.(type) {
	case wire.BucketMessage, *wire.ListTrash, *wire.ListRemovals, *wire.RestoreTrash:
	default:
		return meta.Evaluate(tx, env, o)
	}
	visited := &Visited{Tx: tx}
	reply, note, err := meta.Evaluate(visited, env, o)
	if visited.AddListed(reply); t.Leases.Blocked(o.Session, visited.Inodes, wire.LeaseShared) {
		tx.Rollback()
		return nil, "", &Recall{Inodes: visited.Inodes, Keep: wire.LeaseShared}
	}
	return reply, note, err
}
