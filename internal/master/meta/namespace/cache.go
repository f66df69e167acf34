package namespace

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Cache is what a client knows under leases. On it changes are evaluated there before the
// masters have made them. An error ends an evaluation.
//
// Nothing is known of other names of a file, of where a name stands in its directory, and
// of what is counted: the inodes and names that a change leaves do not depend on it as long
// as all is of one project. Who loses a last name is taken to be open.
type Cache interface {
	// LoadInode reads an inode. The Parent of one that is no directory is the one that its
	// name was looked up in last.
	LoadInode(ino ashlar.Inode, i *Inode) error
	StoreInode(i *Inode)
	LoadName(dir ashlar.Inode, name string) (d Dentry, ok bool, err error)
	// StoreName has a name lead to an inode, or with 0 to nothing.
	StoreName(dir ashlar.Inode, name string, ino ashlar.Inode)
	// StoreXattr sets an extended attribute, or without there takes it away.
	LoadXattr(ino ashlar.Inode, name string) (value []byte, ok bool, err error)
	StoreXattr(ino ashlar.Inode, name string, value []byte, there bool)
	Volume() *Volume
}

// Client evaluates changes of what is known to a client, in memory that it uses again.
type Client struct {
	o        Op
	uncached uncachedState
	memory   memory
}

// memory is what most evaluations need.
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

// ErrNotCached is the error of an evaluation that needs more than is known.
var ErrNotCached = errors.New("the client has not cached enough metadata to perform this operation without the masters")

// Evaluate evaluates a change as the masters do. The answer is good until the next one; of a
// change that they answer with nothing it is what was changed.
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

// uncachedState is the state beside what a client knows.
type uncachedState struct{ asked bool }

func (b *uncachedState) Get([]byte) ([]byte, bool)                  { b.asked = true; return nil, false }
func (b *uncachedState) Set(_, _ []byte)                            { b.asked = true }
func (b *uncachedState) Delete([]byte)                              { b.asked = true }
func (b *uncachedState) Scan(_, _ []byte, _ func(k, v []byte) bool) { b.asked = true }
