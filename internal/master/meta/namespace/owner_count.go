package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The initial count visits inodes in the order of their numbers, which no operation changes. Operations
// count the changes of the inodes that it has passed, and of no others. Its position is stored with the
// counters, so each inode counts exactly once, even if the leader changes.

// tablesAtOnce is the number of tables that one commit advances, so that a large volume does not delay the others.
const tablesAtOnce = 4

// newTable gives the operation's volume a table, and begins the initial count. The count starts at the
// root, because a volume rarely has older inodes.
func (oq ownerQuotas) newTable(root *Inode) error {
	id, err := oq.op.quota().nextID()
	if err != nil {
		return err
	}
	end, _, err := key.LoadNumber(oq.op.Tx, key.Counter(oq.op.partition, key.CounterID))
	if err != nil {
		return err
	}
	volume := oq.op.account(0)
	volume.OwnerTable = id
	oq.op.ownerAccounts = &ownerAccounts{id: id, OwnerTable: OwnerTable{
		Volume: root.Volume, Uncounted: volume.Inodes,
		Next: root.Attr.Inode, End: ashlar.InPartition[ashlar.Inode](oq.op.partition, end), Below: root.Attr.Inode,
	}}
	key.StoreMark(oq.op.Tx, key.OwnerWork(id))
	return nil
}

// CountOwners advances the initial counts of new tables, and deletes the records of dropped tables.
// It handles up to limit records for each table, and reports whether there may be more work.
func CountOwners(tx key.Tx, limit int) (more bool, err error) {
	lo, hi := key.Range(key.VolumePartition, key.KindOwnerWork)
	marks := ScanKeys(tx, lo, hi, tablesAtOnce)
	for _, mark := range marks {
		o := (&Op{Tx: tx, Name: "count the usage of users and groups", partition: key.VolumePartition}).owners()
		var complete bool
		if id := key.Tail32(mark, 0); o.loadTable(id) {
			complete = o.countBatch(limit)
		} else if o.op.Damage == nil {
			complete = deleteOwners(tx, id, limit)
		}
		if complete {
			tx.Delete(mark)
		}
		if err := o.op.Finish(); err != nil {
			return false, err
		}
	}
	return len(marks) > 0, nil
}

// countBatch visits up to limit inodes, and reports whether the initial count is complete.
func (oq ownerQuotas) countBatch(limit int) (complete bool) {
	t := oq.op.ownerAccounts
	oq.op.volume = t.Volume
	var found []*Inode
	visited := 0
	oq.op.Tx.Scan(key.Inode(t.Next), key.Inode(t.End), func(k, v []byte) bool {
		i, err := decodeInode(key.Owner(k), v)
		if err != nil {
			oq.op.Damage = err
			return false
		}
		if t.Next = i.Attr.Inode + 1; i.Volume == t.Volume && !IsHolder(i) {
			found = append(found, i)
		}
		visited++
		return visited < limit
	})
	for _, i := range found {
		if i.Attr.Nlink == 0 {
			if m, _ := oq.op.Trash().Mark(i.Attr.Inode); m.Closed {
				continue
			}
		}
		oq.addCounted(&i.Attr, 1, BytesOf(i))
		t.Uncounted--
	}
	switch exhausted := visited < limit; {
	case t.Uncounted == 0 || exhausted && t.Below == 0:
		t.Next, t.End, t.Below, t.Uncounted = 0, 0, 0, 0
		return true
	case exhausted:
		t.Next, t.End, t.Below = ashlar.InPartition[ashlar.Inode](oq.op.partition, 0), t.Below, 0
	}
	return false
}

// deleteOwners deletes up to limit records of a dropped table, and reports whether none is left.
func deleteOwners(tx key.Tx, table uint32, limit int) (complete bool) {
	lo, hi := key.OwnersFrom(table, wire.QuotaOwner{})
	keys := ScanKeys(tx, lo, hi, limit)
	for _, k := range keys {
		tx.Delete(k)
	}
	return len(keys) < limit
}
