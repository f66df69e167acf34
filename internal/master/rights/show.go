package rights

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Show makes the answer to a request that Check has passed one for the key: it takes out what is
// of other volumes, and adds grants.
func Show(tx key.Tx, keyRing *trust.KeyRing, h *wire.Principal, request, reply wire.Message) error {
	c := &check{tx: tx, key: h}
	if o, ok := request.(*wire.Operation); ok {
		c.op, request = o, o.Body
	}
	switch m := request.(type) {
	case *wire.GetStatus, *wire.GetStatusPage:
		c.showStatus(reply.(*wire.StatusReply))
	case *wire.ListDocuments:
		c.showDocuments(m, reply.(*wire.DocumentsPage))
	case *wire.Outcome:
		c.showOutcome(keyRing, m, reply.(*wire.OutcomeReply))
	default:
		c.grant(keyRing, reply)
	}
	return c.err
}

// grant gives a grant for every file in an answer. Who may write or execute has to read for that.
func (c *check) grant(keyRing *trust.KeyRing, reply wire.Message) {
	wire.EachObject(reply, func(o *wire.Object, a *ashlar.Attr) {
		if may := reach(c.key, a); o.Layer != 0 && may != 0 {
			o.Grant = keyRing.Grant(c.key.ID, o.Layer, trust.Terms{Gen: o.Gen, Write: may&mayWrite != 0 && !c.shielded(reply, a)})
		}
	})
}

// showOutcome gives grants with an answer that was kept.
func (c *check) showOutcome(keyRing *trust.KeyRing, m *wire.Outcome, r *wire.OutcomeReply) {
	kept, err := session.Kept(c.tx, m.Session, m.Seq)
	if kept != nil && r.Done {
		c.grant(keyRing, kept)
		r.Result, err = wire.Encode(nil, kept)
	}
	c.fail(err)
}

// showDocuments leaves the key's records. A page that others follow is never empty.
func (c *check) showDocuments(m *wire.ListDocuments, page *wire.DocumentsPage) {
	for len(page.Documents) > 0 {
		last := page.Documents[len(page.Documents)-1].Name
		page.Documents = slices.DeleteFunc(page.Documents, func(d wire.Document) bool { return !c.seesRecord(d.Name) })
		if len(page.Documents) > 0 || !page.More {
			return
		}
		*page = *c.page(m.Prefix, last)
	}
}

// showStatus leaves the machines, which a client talks to anyway, and the key's own. Problems
// name other clients.
func (c *check) showStatus(r *wire.StatusReply) {
	s, err := r.Get()
	if c.fail(err); err != nil {
		return
	}
	c.fail(r.Set(&wire.Status{
		Cluster: s.Cluster, History: s.History, Health: s.Health, Problems: []wire.Problem{}, Redundant: s.Redundant, Settled: s.Settled,
		Leader: s.Leader, Term: s.Term, Committed: s.Committed, Total: s.Total, Free: s.Free,
		Masters: s.Masters, Nodes: s.Nodes, Disks: s.Disks, Pools: s.Pools, Groups: s.Groups, Upgrade: s.Upgrade,
		Volumes: slices.DeleteFunc(s.Volumes, func(v wire.VolumeStatus) bool { return !c.hasVolume(ashlar.VolumeID(v.ID)) }),
		Images:  slices.DeleteFunc(s.Images, func(i wire.ImagesStatus) bool { return !c.hasVolume(ashlar.VolumeID(i.Volume)) }),
		Sessions: slices.DeleteFunc(s.Sessions, func(x wire.SessionState) bool {
			of, err := session.KeyOf(c.tx, ashlar.SessionID(x.ID))
			c.fail(err)
			return of != c.key.ID
		}),
	}))
}
