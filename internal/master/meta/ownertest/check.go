// Package ownertest verifies the counters of user and group quotas against the inodes of a metadata store.
package ownertest

import (
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

type checker struct {
	tx       key.Tx
	problems []string
}

func (c *checker) wrong(format string, args ...any) {
	c.problems = append(c.problems, "N-12: "+fmt.Sprintf(format, args...))
}

// each calls fn for every key of a kind. fn may use the transaction.
func (c *checker) each(kind key.Kind, fn func(k []byte)) {
	var keys [][]byte
	lo, hi := key.Range(key.VolumePartition, kind)
	c.tx.Scan(lo, hi, func(k, _ []byte) bool { keys = append(keys, slices.Clone(k)); return true })
	for _, k := range keys {
		fn(k)
	}
}

func (c *checker) load(k []byte, r key.Record) bool {
	ok, err := key.Load(c.tx, k, r)
	if err != nil {
		c.wrong("%v", err)
	}
	return ok
}

// Check returns the violations of invariant N-12 of package namespace. An initial count may be in progress.
func Check(tx key.Tx) []string {
	c := &checker{tx: tx}
	inUse := map[uint32]bool{}
	c.each(key.KindUsage, func(k []byte) {
		var u namespace.Usage
		if c.load(k, &u) && u.OwnerTable != 0 {
			inUse[u.OwnerTable] = true
			c.checkTable(u.OwnerTable, ashlar.VolumeID(key.Tail32(k, 0)))
		}
	})
	c.each(key.KindOwnerTable, func(k []byte) {
		if !inUse[key.Tail32(k, 0)] {
			c.wrong("%s belongs to no volume", key.String(k))
		}
	})
	c.each(key.KindOwnerUsage, func(k []byte) {
		if id := key.Tail32(k, 0); !inUse[id] && !c.load(key.OwnerWork(id), &key.Mark{}) {
			c.wrong("%s belongs to no volume, and is not being deleted", key.String(k))
		}
	})
	return c.problems
}

func (c *checker) checkTable(id uint32, volume ashlar.VolumeID) {
	var t namespace.OwnerTable
	if !c.load(key.OwnerTable(id), &t) {
		c.wrong("table %d of volume %d is missing", id, volume)
		return
	}
	if marked := c.load(key.OwnerWork(id), &key.Mark{}); marked != (t.End != 0) {
		c.wrong("table %d is %+v, and marked for counting: %t", id, t, marked)
	}
	want := namespace.OwnerTable{Volume: volume, Next: t.Next, End: t.End, Below: t.Below}
	counted := c.countInodes(&want)
	c.each(key.KindOwnerUsage, func(k []byte) {
		var u namespace.OwnerUsage
		if key.Tail32(k, 0) != id || !c.load(k, &u) {
			return
		}
		owner := key.OwnerOf(k)
		if has := counted[owner]; u.Inodes != has.Inodes || u.Bytes != has.Bytes || u == (namespace.OwnerUsage{}) {
			c.wrong("the record of %s is %+v, but its files are %d inodes and %d bytes", owner, u, has.Inodes, has.Bytes)
		}
		delete(counted, owner)
		if u.Own != 0 {
			want.Quotas++
		}
		if u.InodesLimit != 0 {
			want.InodeQuotas++
		}
	})
	if len(counted) > 0 {
		c.wrong("table %d lacks the records %+v", id, counted)
	}
	if t != want || t.Quotas == 0 {
		c.wrong("table %d is %+v, want %+v with at least one quota", id, t, want)
	}
}

// countInodes sums a volume's inodes by owner. It adds the pending ones to t.Uncounted instead.
func (c *checker) countInodes(t *namespace.OwnerTable) map[wire.QuotaOwner]namespace.OwnerUsage {
	counted := map[wire.QuotaOwner]namespace.OwnerUsage{}
	c.each(key.KindInode, func(k []byte) {
		var i namespace.Inode
		if !c.load(k, &i) || i.Volume != t.Volume || namespace.IsHolder(&i) || namespace.IsTrashed(c.tx, key.Owner(k)) {
			return
		}
		if t.Pending(key.Owner(k)) {
			t.Uncounted++
			return
		}
		for _, owner := range []wire.QuotaOwner{{ID: i.Attr.UID}, {Group: true, ID: i.Attr.GID}} {
			u := counted[owner]
			if u.Inodes++; i.Attr.Type == ashlar.TypeFile && !namespace.IsTemporaryClone(&i) {
				u.Bytes += i.Attr.Size
			}
			counted[owner] = u
		}
	})
	return counted
}
