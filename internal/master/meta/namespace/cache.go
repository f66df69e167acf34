package namespace

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Cache is the metadata that a client has cached under leases. The client evaluates its changes on it before
// the leader does. An error ends an evaluation.
//
// A cache lacks a file's other names, the cookies of names, and the quota accounts. The result of a change within one
// project does not depend on them. A file that loses its last name is assumed to be open.
type Cache interface {
	// LoadInode reads an inode. The Parent of one that is no directory is the one that its
	// name was looked up in last.
	LoadInode(ino ashlar.Inode, i *Inode) error
	StoreInode(i *Inode)
	LoadName(dir ashlar.Inode, name string) (d Dentry, ok bool, err error)
	// StoreName has a name lead to an inode, or with 0 to nothing.
	StoreName(dir ashlar.Inode, name string, ino ashlar.Inode)
	LoadXattr(ino ashlar.Inode, name string) (value []byte, ok bool, err error)
	// StoreXattr sets an extended attribute, or removes it if there is false.
	StoreXattr(ino ashlar.Inode, name string, value []byte, there bool)
	Volume() *Volume
}

// Client evaluates changes on a Cache. It reuses its memory.
type Client struct {
	o        Op
	uncached uncachedState
	memory   memory
}

// memory has the records that most evaluations need.
type memory struct {
	answer wire.Entry
	inodes [3]Inode
	taken  int
}

// record returns an empty record of an inode.
func (o *Op) record() *Inode {
	m := o.memory
	if m == nil || m.taken == len(m.inodes) {
		return new(Inode)
	}
	i := &m.inodes[m.taken]
	m.taken++
	*i = Inode{}
	return i
}

// ErrNotCached is the error of an evaluation that needs metadata beyond the Cache.
var ErrNotCached = errors.New("the client has not cached enough metadata to perform this operation without the masters")

// Evaluate evaluates a change as the leader does. The entry is valid until the next call. For a change with an
// empty reply, it is the changed inode.
func (c *Client) Evaluate(k Cache, env *Env, call *Call) (*wire.Entry, error) {
	o := &c.o
	c.uncached.asked, c.memory.taken = false, 0
	*o = Op{Tx: &c.uncached, cache: k, Env: env, Cred: call.Cred, given: call.Given, changed: o.changed[:0], memory: &c.memory, line: LogLine{off: true}}
	reply, _, err := o.dispatch(call.Body)
	if err == nil {
		err = o.Finish()
	}
	e, ok := reply.(*wire.Entry)
	if _, empty := reply.(*wire.Empty); empty {
		e, ok = o.entry(&c.memory.inodes[0]), true
	}
	if err == nil && (c.uncached.asked || !ok) {
		err = ErrNotCached
	}
	return e, err
}

// uncachedState is an empty key.Tx that records whether it was used.
type uncachedState struct{ asked bool }

func (b *uncachedState) Get([]byte) ([]byte, bool)                  { b.asked = true; return nil, false }
func (b *uncachedState) Set(_, _ []byte)                            { b.asked = true }
func (b *uncachedState) Delete([]byte)                              { b.asked = true }
func (b *uncachedState) Scan(_, _ []byte, _ func(k, v []byte) bool) { b.asked = true }
