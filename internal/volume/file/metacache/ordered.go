package metacache

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ordered has the leader know what was changed here under leases before it is asked
// for something that depends on it.
type ordered struct {
	Meta
	t *Tree
}

func (m *ordered) Do(ctx context.Context, cred ashlar.Cred, body, reply wire.Message) error {
	return m.after(ctx, body, reply, func() error { return m.Meta.Do(m.withVersion(ctx, body), cred, body, reply) })
}

func (m *ordered) DoIn(ctx context.Context, in ashlar.SessionID, cred ashlar.Cred, body, reply wire.Message) error {
	if c, ok := body.(*wire.Commit); ok {
		e, err := m.t.commitWithChanges(ctx, in, c)
		if e != nil {
			*reply.(*wire.Entry) = *e
		}
		if e != nil || err != nil {
			return err
		}
	}
	return m.after(ctx, body, reply, func() error { return m.Meta.DoIn(m.withVersion(ctx, body), in, cred, body, reply) })
}

// withVersion adds the cached version of the file whose data an operation discards. The leader
// must already have the file's buffered changes, which that version includes.
func (m *ordered) withVersion(ctx context.Context, body wire.Message) context.Context {
	if ino, name, ok := wire.Discards(body); ok {
		if name != "" { // an outdated entry costs only a round trip
			m.t.leases.mu.Lock()
			ino = m.t.leases.inodeAt(place{ino, name})
			m.t.leases.mu.Unlock()
		}
		if a, _, ok := m.t.cachedAttr(ino); ok {
			return masterconn.WithVersion(ctx, wire.Precondition{Inode: ino, Version: a.Version})
		}
	}
	return ctx
}

func (m *ordered) after(ctx context.Context, body, reply wire.Message, ask func() error) error {
	l := &m.t.leases
	l.mu.Lock()
	need := l.buffered.neededFor(body)
	if l.buffered.replaying() && !independent(body) {
		need = l.buffered.made
	}
	l.mu.Unlock()
	for {
		if err := m.t.awaitChanges(ctx, need); err != nil {
			return err
		}
		if m.t.followsDropped(body, need) {
			return ashlar.E("change", ashlar.IO, "", errChangeLost)
		}
		err := ask()
		if err != nil || wire.Changes(body) {
			return err
		}
		// What a name leads to is known only now.
		l.mu.Lock()
		need = l.buffered.shownBy(reply)
		l.mu.Unlock()
		if need == 0 {
			return nil
		}
	}
}

// independent reports whether an operation depends on no change in the change buffer.
func independent(body wire.Message) bool {
	switch body.(type) {
	case *wire.Release, *wire.ReturnLeases, *wire.ReserveInodes, *wire.RaiseLeases, *wire.GetSpaceReservation, *wire.ReturnLocks:
		return true
	}
	return false
}

// followsDropped reports whether an operation changes names and has waited for a change that a
// replay dropped. The unlink that completes a move must not be applied without its link.
func (t *Tree) followsDropped(body wire.Message, need uint64) bool {
	if need == 0 {
		return false
	}
	t.leases.mu.Lock()
	defer t.leases.mu.Unlock()
	_, names := touched(body)
	return len(names) > 0 && t.leases.buffered.replay.dropped(need)
}

// neededFor returns the last change that an operation depends on, 0 for none. mu
// must be held.
func (j *changeBuffer) neededFor(body wire.Message) uint64 {
	if j.done == j.made || independent(body) {
		return 0
	}
	switch m := body.(type) {
	case *wire.Lookup:
		if m.Name == "." || m.Name == ".." || j.inodes[m.Parent].made {
			return j.inodes[m.Parent].last
		}
		return j.places[place{m.Parent, m.Name}]
	case *wire.Commits:
		last := uint64(0)
		for k := range m.List {
			last = max(last, j.inodes[m.List[k].Inode].last)
		}
		return last
	case *wire.Accessed:
		last := uint64(0)
		for k := range m.List {
			last = max(last, j.inodes[m.List[k].Inode].last)
		}
		return last
	case *wire.GetXattrs:
		last := uint64(0)
		for _, ino := range m.Inodes {
			last = max(last, j.inodes[ino].last)
		}
		return last
	case *wire.TestLock: // the file has to be there, whatever its attributes are
		if !j.inodes[m.Lock.Inode].made {
			return 0
		}
	}
	if ino := inodeOf(body); ino != 0 {
		return j.inodes[ino].last
	}
	return j.made // names, and how much space there is
}

// inodeOf returns the only inode that decides what an operation is answered, 0 if it
// is not one.
func inodeOf(body wire.Message) ashlar.Inode {
	switch m := body.(type) {
	case *wire.GetAttr:
		return m.Inode
	case *wire.SetAttr:
		return m.Inode
	case *wire.Open:
		return m.Inode
	case *wire.Access:
		return m.Inode
	case *wire.Readdir:
		return m.Inode
	case *wire.Readlink:
		return m.Inode
	case *wire.GetXattr:
		return m.Inode
	case *wire.SetXattr:
		return m.Inode
	case *wire.ListXattr:
		return m.Inode
	case *wire.RemoveXattr:
		return m.Inode
	case *wire.AcquireLease:
		return m.Inode
	case *wire.Commit:
		return m.Inode
	case *wire.Reserve:
		return m.Inode
	case *wire.Grow:
		return m.Inode
	case *wire.SetLock:
		return m.Lock.Inode
	case *wire.WaitLock:
		return m.Lock.Inode
	case *wire.TestLock:
		return m.Lock.Inode
	case *wire.DelegateLocks:
		return m.Inode
	}
	return 0
}

// shownBy returns the last change of what an answer tells of. mu must be held.
func (j *changeBuffer) shownBy(reply wire.Message) (last uint64) {
	switch r := reply.(type) {
	case *wire.Entry:
		last = j.inodes[r.Attr.Inode].last
	case *wire.ReaddirReply:
		for k := range r.Entries {
			if r.Plus {
				last = max(last, j.inodes[r.Entries[k].Inode].last)
			}
		}
	}
	return last
}

// touched returns what an operation may change: inodes, and names with what they lead to.
func touched(body wire.Message) (inos []ashlar.Inode, names []place) {
	switch m := body.(type) {
	case *wire.Make:
		return nil, []place{{m.Parent, m.Name}}
	case *wire.Link:
		return []ashlar.Inode{m.Inode}, []place{{m.Parent, m.Name}}
	case *wire.CloneInto:
		return []ashlar.Inode{m.Source, m.Target}, nil
	case *wire.Clone:
		return []ashlar.Inode{m.Source}, []place{{m.Parent, m.Name}}
	case *wire.Remove:
		return nil, []place{{m.Parent, m.Name}}
	case *wire.Rename:
		return nil, []place{{m.OldParent, m.OldName}, {m.NewParent, m.NewName}}
	case *wire.Commits:
		for k := range m.List {
			inos = append(inos, m.List[k].Inode)
		}
		return inos, nil
	}
	if ino := inodeOf(body); ino != 0 && wire.Changes(body) {
		inos = []ashlar.Inode{ino}
	}
	return inos, nil
}

// leaves lets the leader alone change what an operation changes, until the answer is
// taken in here and end is called.
func (l *leases) leaves(body wire.Message) (end func()) {
	inos, names := touched(body)
	for _, p := range names {
		inos = append(inos, p.dir)
	}
	if len(inos) == 0 {
		return func() {}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	unlinks := l.beginUnlinks(body, names)
	for _, ino := range inos {
		l.buffered.changing[ino]++
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.endUnlinks(unlinks)
		for _, ino := range inos {
			if l.buffered.changing[ino]--; l.buffered.changing[ino] == 0 {
				delete(l.buffered.changing, ino)
			}
		}
	}
}
