package metacache

import (
	"math"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// What is changed under exclusive leases is decided here by the masters' rules
// (internal/master/meta/namespace), of what is known here (records.go), so that nothing is
// different once they have made it too. What needs more is theirs from the start.

// missingMax is how often what a change needs is asked for before it is the leader's:
// leases, and whether a limit counts.
const missingMax = 2

// maker begins a change under leases, for who has checked permissions; nil if it is
// the leader's to make. The caller has leases.mu then.
func (t *Tree) maker(cred *ashlar.Cred) *leases {
	if !t.o.WriteBehind || t.o.SyncNames || !cred.Checked || t.left() == 0 {
		return nil
	}
	l := &t.leases
	l.mu.Lock()
	j := &l.buffered
	stuck := len(j.waiting) > wire.JournalMax && t.o.Clock.Now().Sub(j.since) > changesStuck
	if stuck || j.stopped || j.replaying() || len(j.lost) >= lostMax || len(j.waiting) >= BufferedChangesMax || len(l.m) >= LeasesMax+8*evictBatch {
		l.mu.Unlock()
		return nil
	}
	return l
}

// steady returns what is known under a lease and not being changed by the leader. mu
// must be held.
func (l *leases) steady(ino ashlar.Inode) *Lease {
	x := l.m[ino]
	if x == nil || x.mode == wire.LeaseNone || x.giving != nil || !x.known || l.buffered.changing[ino] > 0 {
		return nil
	}
	x.used = true
	return x
}

// own returns what is known under an exclusive lease that may be changed. mu must
// be held.
func (l *leases) own(ino ashlar.Inode) *Lease {
	if x := l.steady(ino); x != nil && x.mode == wire.LeaseExclusive {
		return x
	}
	return nil
}

// owns tells whether a name in a directory, and what it leads to, may be changed. mu
// must be held.
func (l *leases) owns(d *Lease, name string) bool {
	n, ok := d.names[name]
	if l.changing[place{d.ino, name}] > 0 || !ok && !d.full {
		return false
	}
	return n.ino == 0 || l.own(n.ino) != nil
}

// here makes a change in what is known here and notes it in the change buffer, which keeps
// body. It answers as the leader would, or it is the leader's to make.
func (t *Tree) here(cred *ashlar.Cred, body wire.Message) (e wire.Entry, ok bool) {
	missing := t.evaluate(cred, body, &e)
	for n := 0; missing != nil && n < missingMax; n++ {
		missing()
		missing = t.evaluate(cred, body, &e)
	}
	return e, e.Attr.Inode != 0
}

// ChangeHere is here, and has an open file take in what was changed of its attributes. It
// returns them as they are seen.
func (t *Tree) ChangeHere(cred *ashlar.Cred, body wire.Message) (a ashlar.Attr, ok bool) {
	e, ok := t.here(cred, body)
	if ok {
		a = t.files.TakeAttr(e.Attr, true)
	}
	return a, ok
}

// evaluate is here with the leases that there are. It leaves e alone if it makes nothing;
// missing gets what it needs for that.
func (t *Tree) evaluate(cred *ashlar.Cred, body wire.Message, e *wire.Entry) (missing func()) {
	t.files.Lock() // what is open stays open
	defer t.files.Unlock()
	l := t.maker(cred)
	if l == nil {
		return nil
	}
	defer l.mu.Unlock()
	r := &l.records
	r.call.Given = 0
	if m, ok := body.(*wire.Make); ok {
		if missing := t.mayMake(r, m.Parent); r.call.Given == 0 {
			return missing
		}
		defer func() {
			if e.Attr.Inode == 0 {
				l.buffered.free = r.call.Given // for the next
			}
		}()
	}
	r.by = ashlar.Cred{UID: cred.UID, GID: cred.GID, Checked: true} // as the change buffer tells it
	r.call.Body = body
	r.env.Now = t.Now()
	for {
		r.begin()
		reply, err := r.evaluator.Evaluate(r, &r.env, &r.call)
		if err != nil || r.unknown || !r.oneProject() || r.racesWithLeader() {
			return nil
		}
		if r.latest < r.env.Now {
			if _, ok := body.(*wire.SetXattr); ok && len(r.xattrs) == 0 { // a list that says no more than a mode
				body = &wire.SetAttr{Inode: reply.Attr.Inode, Valid: wire.SetMode, Mode: reply.Attr.Mode}
			}
			if missing, may := t.raise(r); missing != nil || !may {
				return missing
			}
			*e = *reply
			break
		}
		if r.latest > r.env.Now+int64(wire.ClockSkewMax) {
			return nil // the time came from a wrong clock, and only the leader may correct it
		}
		r.env.Now = r.latest + 1 // after all that was done to them
	}
	if len(r.inodes) > 0 && !t.noteChange(&wire.Journaled{At: r.env.Now, UID: cred.UID, GID: cred.GID, Inode: e.Attr.Inode, Body: body}) {
		*e = wire.Entry{}
		return nil
	}
	for k := range r.inodes {
		if a := &r.inodes[k].Attr; a.Nlink == 0 && a.Inode != e.Attr.Inode {
			e.Also = append(e.Also, wire.Leased{Attr: *a})
		}
	}
	return nil
}

// noteChange takes in what was evaluated, and notes it. It returns false, and changes nothing, if
// the spool has no space. Files and leases.mu must be held.
func (t *Tree) noteChange(j *wire.Journaled) bool {
	l := &t.leases
	r := &l.records
	e := &bufferedChange{Journaled: *j}
	switch j.Body.(type) {
	case *wire.SetAttr, *wire.SetXattr, *wire.RemoveXattr:
		e.Was = r.latest
	}
	e.places = append(e.placesOf[:0], r.looked...)
	e.inodes = e.inodesOf[:0]
	if r.call.Given != 0 {
		e.inodes = append(e.inodes, r.call.Given)
	}
	for _, x := range r.seen {
		e.inodes = append(e.inodes, x.ino)
	}
	r.expect(e)
	if !l.buffered.keep(e) {
		return false
	}
	r.take()
	if m, ok := j.Body.(*wire.Make); ok {
		l.listMade(m, j.Inode)
	}
	for k := range r.inodes {
		if x := r.inodes[k].x; x.attr.Nlink == 0 && !t.files.IsOpen(x.ino) {
			x.going = true
			e.Closed = x.ino
		}
	}
	if _, ok := j.Body.(*wire.Rename); ok {
		for _, n := range r.names {
			if n.ino != 0 {
				l.m[n.ino].hint = l.hintOf(n.dir, n.name)
			}
		}
	}
	t.note(e)
	t.scheduleDowngrade()
	if len(l.m) > LeasesMax {
		t.startEvict()
	}
	return true
}

// MakeHere makes something in a directory that is leased to this client.
func (t *Tree) MakeHere(cred *ashlar.Cred, m *wire.Make) (e wire.Entry, ok bool) {
	if m.Unnamed {
		return e, false
	}
	made := *m
	made.Open, made.Exclusive = false, true
	e, ok = t.here(cred, &made)
	e.Lease = wire.LeaseExclusive
	return e, ok
}

// mayMake gives what is about to be made in a directory a number, unless something is
// missing for that or it is the leader's to make. leases.mu must be held.
func (t *Tree) mayMake(r *records, dir ashlar.Inode) (missing func()) {
	l := &t.leases
	d := l.steady(dir)
	switch {
	case d == nil || d.counted == limited:
	case d.mode != wire.LeaseExclusive:
		if l.raisable(d, t.o.Clock) {
			return t.raising([]ashlar.Inode{dir})
		}
	case d.counted == unknown:
		return func() { t.count(dir) }
	default:
		r.call.Given = t.number()
	}
	return nil
}

// counted tells whether there is a limit on the inodes of a tree. If there is, the
// leader makes them, and refuses what is too many.
type counted uint8

const (
	unknown counted = iota
	free
	limited
)

// count finds out whether what is made in a directory is limited.
func (t *Tree) count(dir ashlar.Inode) {
	ctx, cancel := t.work.Context()
	defer cancel()
	s, err := t.StatFS(ctx, ashlar.Cred{Checked: true}, dir)
	if err != nil {
		return
	}
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	if x := l.own(dir); x == nil {
		return
	} else if x.counted = free; s.InodesLeft != math.MaxUint64 {
		x.counted = limited
	}
}

// SetAttrHere changes attributes, but for the size, of what is leased to this
// client.
func (t *Tree) SetAttrHere(cred *ashlar.Cred, m *wire.SetAttr) (a ashlar.Attr, ok bool) {
	if m.Valid == 0 || m.Valid&wire.SetSize != 0 {
		return a, false
	}
	if len(cred.Groups) > 0 { // the change buffer does not tell of them
		was, ok := t.Known(m.Inode)
		if !ok || was.Mode&(ashlar.ModeSetgid|0o010) == ashlar.ModeSetgid {
			return a, false
		}
	}
	set := *m
	return t.ChangeHere(cred, &set)
}

// number returns the number of an inode that is about to be made, 0 if there is
// none, and sees to it that there are more. leases.mu must be held.
func (t *Tree) number() ashlar.Inode {
	j := &t.leases.buffered
	if j.end-j.free < reserveInodes/2 && !j.reserving {
		j.reserving = true
		t.work.Go(t.reserve)
	}
	if j.end-j.free < 2 {
		return 0
	}
	j.free += 2 // one for its data
	return j.free - 2
}

// reserve asks for numbers of inodes.
func (t *Tree) reserve() {
	var r wire.ReserveInodesReply
	err := t.leader.Do(t.work.Base, ashlar.Cred{Checked: true}, &wire.ReserveInodes{Inode: t.Root(), N: reserveInodes}, &r)
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	l.buffered.reserving = false
	if err == nil {
		l.buffered.free, l.buffered.end = r.First, r.First+reserveInodes
	}
}
