package namespace

import (
	"cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
)

// measuredMax is the number of entries that one rename reads to check a quota. Other operations wait meanwhile.
const measuredMax = 4096

// countedAtOnceMax is the number of entries that one rename charges to their new quota. Their records must
// fit into one Raft log entry, even if all are symbolic links with long targets.
const countedAtOnceMax = 128

// recountMoved charges the contents of moved directories to their new quota, so that the next move is
// checked against the new usage. It leaves the rest of a large tree to Recount.
func recountMoved(tx key.Tx, queue []marking) error {
	for budget := countedAtOnceMax; budget > 0 && len(queue) > 0; queue = queue[1:] {
		o := &Op{Tx: tx, Name: "recount"}
		n, err := o.quota().recountDirectory(queue[0].dir, budget)
		if err != nil {
			return err
		}
		queue, budget = append(queue, o.marks...), budget-n
		if err := o.Finish(); err != nil {
			return err
		}
	}
	return nil
}

// checkTreeFits fails with ashlar.Quota if a directory tree does not fit into a project. It changes no account.
// Of a large tree it measures only a part, so the move may still exceed the limit. A full quota therefore
// accepts no such tree.
func (dq directoryQuotas) checkTreeFits(top *Inode, project uint32) error {
	inodes, bytes, complete, err := dq.measureTree(top)
	if err != nil {
		return err
	}
	if !complete {
		bytes++
	}
	fits := true
	dq.op.around(project, func(a *account) {
		if counted, _ := dq.within(top.Attr.Project, a.project); !counted {
			fits = fits && inodes <= left(a.Inodes, a.InodesLimit) && bytes <= left(a.Bytes, a.BytesLimit)
		}
	})
	if !fits {
		return dq.op.Fail(ashlar.Quota, "")
	}
	return dq.op.Damage
}

// measureTree sums the usage of an inode and of up to measuredMax entries below it.
func (dq directoryQuotas) measureTree(top *Inode) (inodes, bytes uint64, complete bool, _ error) {
	queue, seen, budget := []*Inode{top}, map[ashlar.Inode]bool{}, measuredMax
	for ; len(queue) > 0; queue = queue[1:] {
		i := queue[0]
		if a := dq.quotaOf(i); a != nil {
			inodes, bytes = inodes+a.Inodes, bytes+a.Bytes
			continue
		}
		inodes, bytes = inodes+1, bytes+uint64(BytesOf(i))
		if i.Entries == 0 || budget == 0 {
			continue
		}
		var listed []Listed
		var failed error
		lo, hi := key.Range64(key.KindCookie, i.Attr.Inode)
		dq.op.Tx.Scan(lo, hi, func(_, v []byte) bool {
			var l Listed
			failed = key.Decode(v, &l)
			listed, budget = append(listed, l), budget-1
			return failed == nil && budget > 0
		})
		for _, l := range listed {
			if seen[l.Inode] { // a hard link
				continue
			}
			child, err := dq.op.Child(l.Inode)
			if err = cmp.Or(failed, err); err != nil {
				return 0, 0, false, err
			}
			queue, seen[l.Inode] = append(queue, child), true
		}
	}
	return inodes, bytes, budget > 0, nil
}
