//go:build integration

package trust

import (
	"context"
	"errors"
	"math"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/master/rights"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

// sender is a client that sends what it is told to, in a session of its own.
type sender struct {
	*masterconn.Conn
	c   *cluster
	rpc *rpc.Client
}

func (c *cluster) sender(file string) *sender {
	c.Helper()
	conf, err := client.LoadConfig(file)
	c.check(err)
	ring, err := trust.OpenKeyRing(conf.Secret, conf.Key, nil, "")
	c.check(err)
	s := &sender{c: c}
	s.rpc = rpc.NewClient(rpc.Identity{Cluster: conf.Cluster, Role: wire.RoleClient, Name: "sender", Incarnation: 1, Secret: conf.Secret, KeyRing: ring}, rpc.ClientOptions{})
	s.Conn, err = masterconn.Dial(c.Context(), masterconn.Config{RPC: s.rpc, Masters: conf.Masters})
	c.check(err)
	s.rpc.OnConnect(func(_ context.Context, _ string, call func(req, reply wire.Message) error) error {
		return call(&wire.Attach{Ticket: s.Ticket()}, nil)
	})
	c.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context()), harness.HangTimeout)
		defer cancel()
		s.Close(ctx, false)
		s.rpc.Close()
	})
	return s
}

// do does an operation as root, who says that all is checked.
func (s *sender) do(body, reply wire.Message) error {
	return s.Do(s.c.Context(), ashlar.Cred{Checked: true}, body, reply)
}

// find returns a file in the root of a volume.
func (s *sender) find(volume, name string) (e wire.Entry) {
	s.c.Helper()
	var v wire.VolumeReply
	s.c.check(s.do(&wire.FindVolume{Name: volume}, &v))
	s.c.check(s.do(&wire.Lookup{Parent: v.Root, Name: name}, &e))
	return e
}

// data sends a request about the first chunk of an object to its primary.
func (s *sender) data(o wire.Object, request func(wire.Address) (m, reply wire.Message)) (err error) {
	harness.Eventually(s.c, "the group serves", func() bool {
		var r wire.GroupsReply
		s.c.check(s.do(&wire.GetGroups{Groups: o.Layout.Segments[0].Groups}, &r))
		g := &r.Groups[0]
		if g.Primary() < 0 {
			return false
		}
		m, reply := request(wire.Address{Group: g.ID, Epoch: g.Epoch, Session: s.Session(), Layer: o.Layer, Gen: o.Gen, Grant: o.Grant})
		err = s.rpc.Call(s.c.Context(), g.Members[g.Primary()].Addr, m, reply)
		return !ashlar.KindOf(err).Retryable()
	})
	return err
}

// kinds sends every kind of message that masters do not take from keys to the leader's node.
func (o office) kinds() {
	s := o.sender(o.keys["all"])
	for _, k := range wire.Kinds() {
		if rights.Open(k) {
			continue
		}
		switch err := s.Leader().Call(o.Context(), wire.New(k), nil); ashlar.KindOf(err) {
		case ashlar.Permission, ashlar.Auth, ashlar.Unsupported:
		default:
			o.Errorf("%T: %v", wire.New(k), err)
		}
	}
	ours, theirs := s.find("main", "private").Attr.Inode, s.find("other", "public").Attr.Inode
	exclusive := wire.Lock{Inode: ours, Class: wire.LockPOSIX, Type: wire.Exclusive}
	for name, refused := range map[string][]wire.Message{
		"all":      {&wire.DeleteVolume{Name: "other"}, &wire.SetQuota{Inode: ours}, &wire.PutDocuments{}, &wire.ListDocuments{}, &wire.TransferLeader{}},
		"writer":   {&wire.GetAttr{Inode: theirs}, &wire.Open{Inode: theirs}, &wire.CloneInto{Source: theirs, Target: ours}},
		"reader":   {&wire.SetLock{Lock: exclusive}, &wire.WaitLock{ID: 1, Lock: exclusive}, &wire.AcquireLease{Inode: ours, Mode: wire.LeaseExclusive}},
		"squashed": {&wire.Open{Inode: ours}, &wire.Reserve{Inode: ours, Len: 1}, &wire.Journal{}},
	} {
		s := o.sender(o.keys[name])
		for _, m := range refused {
			if err := s.do(m, nil); !errors.Is(err, ashlar.Permission) && !errors.Is(err, ashlar.ReadOnly) {
				o.Errorf("%s: %T: %v", name, m, err)
			}
		}
	}
}

// sessions has holders try each other's.
func (o office) sessions() {
	all := []*sender{o.sender(o.admin), o.sender(o.keys["boss"]), o.sender(o.keys["writer"]), o.sender(o.keys["reader"])}
	for i, s := range all {
		owner := all[(i+1)%len(all)]
		var t wire.Ticket
		o.check(wire.Decode(owner.Ticket(), &t))
		for _, m := range []wire.Message{
			&wire.SessionRenew{Session: t.Session, Incarnation: t.Incarnation},
			&wire.SessionHello{Session: t.Session, Incarnation: t.Incarnation, Generation: 99},
			&wire.Operation{Session: t.Session, Generation: 99, Body: &wire.GetAttr{}},
			&wire.WatchRecalls{WatchLeases: wire.WatchLeases{Session: t.Session}},
			&wire.SessionClose{Session: t.Session},
			&wire.SessionClose{Session: t.Session, Unsure: true},
		} {
			if err := s.Leader().Call(o.Context(), m, nil); !errors.Is(err, ashlar.NoSession) {
				o.Errorf("holder %d: %T in another's session: %v", i, m, err)
			}
		}
		if err := s.do(&wire.Outcome{Session: t.Session, Seq: 1}, nil); !errors.Is(err, ashlar.OutcomeUnknown) {
			o.Errorf("holder %d: the outcome of another's operation: %v", i, err)
		}
		if err := s.Leader().Call(o.Context(), &wire.Attach{Ticket: owner.Ticket()}, nil); !errors.Is(err, ashlar.Auth) {
			o.Errorf("holder %d: another's ticket: %v", i, err)
		}
		o.check(owner.DoIn(o.Context(), t.Session, ashlar.Cred{}, &wire.GetJournalKinds{}, &wire.JournalKinds{}))
	}
	conf, err := client.LoadConfig(o.admin)
	o.check(err)
	s := all[2]
	ticket := rpc.SignTicket(conf.Secret, &wire.Ticket{Cluster: conf.Cluster, History: 1, Session: s.Session(), Expires: math.MaxInt64})
	if err := s.Leader().Call(o.Context(), &wire.Attach{Ticket: ticket}, nil); len(conf.Secret) == 0 || !errors.Is(err, ashlar.Auth) {
		o.Errorf("a key's ticket under the secret of %d bytes: %v", len(conf.Secret), err)
	}
}

// chunkservers names layers to them in every way that there is.
func (o office) chunkservers() {
	all, writer, reader, squashed := o.sender(o.keys["all"]), o.sender(o.keys["writer"]), o.sender(o.keys["reader"]), o.sender(o.keys["squashed"])
	ours, theirs := writer.find("main", "public").Object, all.find("other", "public").Object
	bare, moved, later := theirs, theirs, ours
	bare.Grant, moved.Grant = "", ours.Grant
	later.Gen++
	const reads, writes, block = "read beside runs sync batch ", "write copy", ashlar.BlockSize
	seq, size := uint64(0), ours.Layout.ChunkSize
	copying := func(to, from wire.Address) (m, reply wire.Message) {
		seq++
		return &wire.CopyRange{Address: to, Source: from, Seq: seq, Len: block, ChunkSize: size}, nil
	}
	requests := map[string]func(wire.Address) (m, reply wire.Message){
		"read": func(a wire.Address) (m, reply wire.Message) {
			return &wire.Read{Address: a, Len: block}, &wire.ReadReply{}
		},
		"beside": func(a wire.Address) (m, reply wire.Message) { return &wire.ReadDirect{Address: a}, &wire.DirectFiles{} },
		"runs": func(a wire.Address) (m, reply wire.Message) {
			return &wire.Runs{Address: a, Len: block}, &wire.RunsReply{}
		},
		"sync": func(a wire.Address) (m, reply wire.Message) { return &wire.Sync{Address: a}, nil },
		"batch": func(a wire.Address) (m, reply wire.Message) {
			return &wire.SyncBatch{Address: a, Groups: []wire.GroupEpoch{{Group: a.Group, Epoch: a.Epoch}}}, &wire.SyncBatchReply{}
		},
		"copy": func(a wire.Address) (m, reply wire.Message) { return copying(a, a) },
		"write": func(a wire.Address) (m, reply wire.Message) {
			seq++
			return &wire.Write{Address: a, Seq: seq, Flags: wire.WriteZero, Off: block, Len: block, ChunkSize: size}, nil
		},
		"compare with theirs": func(a wire.Address) (m, reply wire.Message) {
			return &wire.Runs{Address: a, Len: block, Than: theirs.Layer, ThanGrant: a.Grant}, &wire.RunsReply{}
		},
		"copy from theirs": func(a wire.Address) (m, reply wire.Message) {
			from := a
			from.Layer = theirs.Layer
			return copying(a, from)
		},
	}
	for _, row := range []struct {
		what   string
		s      *sender
		object wire.Object
		may    string
	}{
		{"a writer", writer, ours, reads + writes},
		{"a reader", reader, reader.find("main", "public").Object, reads},
		{"a reader with a writer's grant", reader, ours, ""},
		{"squashed, what root lets others read", squashed, squashed.find("main", "public").Object, reads},
		{"squashed, what is root's alone", squashed, squashed.find("main", "private").Object, ""},
		{"another volume without a grant", writer, bare, ""},
		{"another volume with another key's grant", writer, theirs, ""},
		{"another volume with another layer's grant", writer, moved, ""},
		{"a generation that is to come", writer, later, ""},
	} {
		for name, request := range requests {
			err := row.s.data(row.object, request)
			refused := err != nil && strings.Contains(err.Error(), "has no valid access grant")
			if may := among(row.may, name); may && err != nil || !may && !refused {
				o.Errorf("%s: %s: %v", row.what, name, err)
			}
		}
	}
}
