package leasing

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Opened returns the files that an operation has opened. They must be registered before anything
// else is evaluated.
func Opened(body, reply wire.Message) []ashlar.Inode {
	e, ok := reply.(*wire.Entry)
	if unnamed := wire.Unnamed(body, reply); !ok || unnamed != nil {
		return unnamed
	}
	switch m := body.(type) {
	case *wire.Open:
		return []ashlar.Inode{e.Attr.Inode}
	case *wire.Make:
		if m.Open && e.Attr.Type == ashlar.TypeFile {
			return []ashlar.Inode{e.Attr.Inode}
		}
	}
	return nil
}

// Grant gives leases with an answer; it is called as soon as that is evaluated, so that
// nothing comes between.
func (t *Tables) Grant(tx meta.Tx, o *wire.Operation, reply wire.Message) {
	if m, ok := o.Body.(*wire.Remove); ok && m.Closed != 0 {
		if r, ok := reply.(*wire.Entry); ok && r.Attr.Inode == m.Closed && r.Attr.Nlink == 0 {
			t.Leases.Return(o.Session, []wire.HeldLease{{Inode: m.Closed}})
			return
		}
	}
	if !o.Leases {
		return
	}
	switch r := reply.(type) {
	case *wire.JournalReply:
		t.grantMade(o.Session, wire.JournalOf(o.Body), r)
	case *wire.Entry:
		a := r.Attr
		if _, ok := o.Body.(*wire.AcquireLease); ok {
			a.Nlink = max(a.Nlink, 1) // who asks has it open, and gives the lease back at the end
		}
		mode := wanted(o, r)
		if mode == wire.LeaseExclusive && !t.mayWrite(tx, a.Inode) {
			mode = wire.LeaseShared
		}
		r.Lease = t.grantOne(o.Session, &a, r.Unsettled, mode)
		for i := range r.Also {
			r.Also[i].Lease = t.grantOne(o.Session, &r.Also[i].Attr, r.Also[i].Attr.Type != ashlar.TypeDir, wire.LeaseShared)
		}
	case *wire.ReserveReply:
		r.Entry.Lease = t.grantOne(o.Session, &r.Entry.Attr, r.Entry.Unsettled, wire.LeaseShared)
	case *wire.ReaddirReply:
		r.Dir.Lease = t.grantOne(o.Session, &r.Dir.Attr, false, wire.LeaseShared)
		for i := range r.Entries {
			if e := &r.Entries[i]; r.Plus && e.Attr.Inode != 0 {
				e.Lease = t.grantOne(o.Session, &e.Attr, e.Unsettled, wire.LeaseShared)
			}
		}
	}
}

// grantMade gives a session the leases on what it made under leases, as it has
// them already, and takes those back on what it has removed.
func (t *Tables) grantMade(s ashlar.SessionID, m *wire.Journal, r *wire.JournalReply) {
	for k := range r.Results {
		j, res := &m.List[k], &r.Results[k]
		if _, made := j.Body.(*wire.Make); made && res.What == ashlar.Other {
			t.Leases.Own(s, j.Inode)
		}
		if res.Gone {
			t.Leases.Return(s, []wire.HeldLease{{Inode: j.Closed}})
		}
	}
}

// wanted is the lease that an operation asks for on what it answers with: who
// makes a file, or opens one for writing that nobody else uses, will write it.
func wanted(o *wire.Operation, e *wire.Entry) wire.LeaseMode {
	switch m := o.Body.(type) {
	case *wire.AcquireLease:
		return m.Mode
	case *wire.Make:
		if e.Created && m.Open {
			return wire.LeaseExclusive
		}
	case *wire.Open:
		if m.Write {
			return wire.LeaseExclusive
		}
	}
	return wire.LeaseShared
}

func (t *Tables) grantOne(s ashlar.SessionID, a *ashlar.Attr, unsettled bool, m wire.LeaseMode) wire.LeaseMode {
	switch {
	case unsettled || a.Nlink == 0:
		m = wire.LeaseNone
	case a.Type != ashlar.TypeFile || a.IsWriteOnce():
		m = min(m, wire.LeaseShared)
	}
	if m == wire.LeaseNone {
		return m
	}
	return t.Leases.Grant(s, a.Inode, m)
}
