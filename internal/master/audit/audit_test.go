package audit

import (
	"cmp"
	"encoding/json"
	"net/netip"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

type fixture struct {
	*testing.T
	tx       metatest.Mem
	holder   wire.Principal
	versions map[string]uint64
	seen     uint64
}

func newState(t *testing.T) *fixture { return &fixture{T: t, versions: map[string]uint64{}} }

func (s *fixture) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *fixture) log(host string) event.Log { return event.Log{Tx: &s.tx, By: wire.Actor{Host: host}} }

// put has a host write a document, or with nil delete it.
func (s *fixture) put(host, name string, value any) {
	s.Helper()
	b, raw := value.([]byte)
	if !raw {
		b, _ = json.Marshal(value)
	}
	m := &wire.PutDocuments{Documents: []wire.Document{{Name: name, Version: s.versions[name], Value: b, Delete: value == nil}}}
	after := Documents(s.log(host), &s.holder, &wire.Operation{Body: m})
	reply, _, _, err := document.Evaluate(&s.tx, m, wire.LatestCapability)
	s.check(err)
	s.versions[name] = reply.(*wire.DocumentsReply).Revision
	s.check(after(reply))
}

// want compares the events since it was last called.
func (s *fixture) want(want string) {
	s.Helper()
	p, err := event.List(&s.tx, &wire.ListEvents{After: s.seen})
	s.check(err)
	var got []string
	for _, e := range p.Events {
		got = append(got, strings.TrimSuffix(e.Kind+" "+e.Subject+" "+e.What+": "+e.Cause, ": "))
	}
	if s.seen = p.Last; strings.Join(got, "; ") != want {
		s.Errorf("got  %s\nwant %s", strings.Join(got, "; "), want)
	}
}

func TestWhatDocumentsSay(t *testing.T) {
	s := newState(t)
	live, _, err := session.Make(&s.tx, 1, &session.Request{Name: "gateway n1", Incarnation: 1})
	s.check(err)
	net := netip.MustParsePrefix("192.0.2.1/24")
	has := func(life ashlar.SessionID, epoch uint64) state.AddressNode {
		return state.AddressNode{Session: uint64(life), Has: map[netip.Addr]state.AddressClaim{net.Addr(): {Epoch: epoch}}}
	}
	image := func(snapshots ...client.ImageSnapshot) client.ImageInfo {
		return client.ImageInfo{Size: 512, Snapshots: snapshots}
	}
	for _, x := range []struct {
		host, name string
		value      any
		want       string
	}{
		{"", "account/a", admin.Account{Encrypted: []byte("one")}, "account a created"},
		{"", "account/a", admin.Account{Encrypted: []byte("two")}, "account a changed"},
		{"", "account/a", admin.Account{Encrypted: []byte("two")}, ""},
		{"", "account/a", nil, "account a deleted"},
		{"", "account/never", nil, ""},
		{"console n1", "console/login/x", []byte(`{"name":"alice"}`), ""},
		{"", "console/login/x", nil, "console alice signed out"},
		{"", "mine", []byte(`{"password":"x"}`), "document mine created"},
		{"", "s3key/k", admin.S3Key{AccessKey: "A", Encrypted: []byte("x"), Buckets: []string{"b/p"}}, "key k created: access_key A, buckets + b/p"},
		{"", "s3key/k", nil, "key k revoked"},
		{"", "bucket/b", []byte(`{}`), "bucket b created"},
		{"s3 n1", "bucket/b", []byte(`{"policy":"long","public_read":true}`), "bucket b changed: policy set, public_read true"},
		{"s3 n1", "bucket/b", []byte(`{"cors":"long","public_read":true}`), "bucket b changed: cors set, policy removed"},
		{"gateway n1", "s3gateway/n1", state.S3Gateway{Problem: "in use"}, ""},
		{"", "target/t", admin.Target{Offline: true, Accounts: []string{"a"}}, "target t created: accounts + a, offline true"},
		{"", "target/t", admin.Target{Accounts: []string{"b"}}, "target t changed: accounts + b, accounts - a, offline false"},
		{"", "image/p/i", image(), "image p/i created: size 512"},
		{"schedule s n1", "image/p/i", image(client.ImageSnapshot{Name: "hourly"}), ""},
		{"", "image/p/i", image(client.ImageSnapshot{Name: "mine"}), "snapshot p/i@hourly deleted; snapshot p/i@mine created"},
		{"schedule s n1", "schedule/s", admin.ScheduleState{Error: "full"}, "schedule s is failing: full"},
		{"schedule s n1", "schedule/s", admin.ScheduleState{Error: "fuller"}, ""},
		{"schedule s n1", "schedule/s", admin.ScheduleState{Kept: 1}, "schedule s works again"},
		{"gateway n1", "owner/u", state.ImageOwner{Wanted: "n1", Followed: true}, ""},
		{"", "owner/u", state.ImageOwner{Source: "p/i", Wanted: "n2"}, "image p/i changed: to be owned by n2"},
		{"gateway n1", "load/n1", 50, ""},
		{"gateway n1", "gateway/n1", admin.Gateway{}, "gateway n1 started"},
		{"", "gateway/n1", admin.Gateway{Drained: true}, "gateway n1 changed: drained true"},
		{"", "address/192.0.2.1", admin.Address{Net: net, Home: "n1"}, "address 192.0.2.1 created: address 192.0.2.1/24, home n1"},
		{"gateway n1", "address-node/n1", has(live.ID, 1), "address 192.0.2.1 is held by n1"},
		{"gateway n1", "address-node/n1", state.AddressNode{Ailing: "NFS"}, "gateway n1 cannot hold floating addresses: NFS"},
		{"gateway n2", "address-node/n2", has(99, 2), "address 192.0.2.1 is held by n2: n1 released it"},
		{"gateway n3", "address-node/n3", has(98, 3), "address 192.0.2.1 is held by n3: n2 held it, and its session ended"},
		{"gateway n3", "address-node/n3", state.AddressNode{
			Session: 98, Has: has(98, 4).Has, Expired: map[netip.Addr]state.AddressExpiry{net.Addr(): {Epoch: 3, Stalled: 4000}},
		}, "address 192.0.2.1 expired on n3: " + wire.AddressExpiryCause(4000) + "; address 192.0.2.1 is held by n3: it had expired there"},
	} {
		s.put(cmp.Or(x.host, "desk:1"), x.name, x.value)
		s.want(x.want)
	}
	s.holder.Kind = wire.PrincipalKey // hides behind no name
	s.put("schedule s n1", "image/p/i", image())
	s.want("snapshot p/i@mine deleted")
}

func TestAClientThatLeavesIsNotEvicted(t *testing.T) {
	s := newState(t)
	x, err := meta.NFSClients(&s.tx).Take(1, &wire.TakeNFSClient{At: "192.0.2.1", Name: "c", Label: "NFSv4 desk"})
	s.check(err)
	o := &wire.Operation{For: wire.OnBehalf{ClientEpoch: x.ClientEpoch}, Body: &wire.ClearNFSClient{Forget: true}}
	for _, host := range []string{state.ExportSessions + "n1", "desk:1"} {
		for _, gone := range []bool{false, true} {
			s.check(Evicted(s.log(host), &s.holder, o)(&wire.NFSClientAnswer{Yes: gone}))
		}
	}
	s.want("client NFSv4 desk evicted from 192.0.2.1: its locks were released")
}

func TestAMachineThatTakesTheNameOfAnNFSClientIsReported(t *testing.T) {
	s := newState(t)
	x, err := meta.NFSClients(&s.tx).Take(1, &wire.TakeNFSClient{At: "192.0.2.1", Name: "4/Linux NFSv4.2 localhost", Label: "nfs4 192.0.2.11"})
	s.check(err)
	for _, displaced := range []bool{false, true} {
		o := &wire.Operation{For: wire.OnBehalf{ClientEpoch: x.ClientEpoch}, Body: &wire.LabelNFSClient{Label: "nfs4 192.0.2.12", Displaced: displaced}}
		s.check(Displaced(s.log(state.ExportSessions+"n1"), &s.holder, o)(&wire.Empty{}))
	}
	s.want(`client nfs4 192.0.2.12 took over the NFS client name "Linux NFSv4.2 localhost" from 192.0.2.11, which lost its locks and open files: ` +
		"two machines use one name; if both are running, give each a unique host name or nfs4_unique_id, and mount again")
}

func TestOneHappeningIsOneEventForAllGroups(t *testing.T) {
	s := newState(t)
	v := &placement.View{
		Pools: []*placement.Pool{{Name: "p", Replicas: 2, Domain: ashlar.DomainDisk}},
		Nodes: map[ashlar.NodeID]*placement.Node{0: {Name: "n", Up: true}},
		Disks: map[ashlar.DiskID]*placement.Disk{1: {ID: 1, Attached: true}, 2: {ID: 2, Path: "/d", Attached: true}},
	}
	for range 10 {
		members := []ashlar.Member{{Disk: 1, State: ashlar.InSync}, {Disk: 2, State: ashlar.InSync}}
		v.Groups = append(v.Groups, &placement.Group{Group: ashlar.Group{Members: members}, Slots: make([]placement.Slot, 2)})
	}
	each := func(to ashlar.MemberState, want string) {
		t.Helper()
		for _, g := range v.Groups {
			g.Members[1].State = to
			s.check(Placement(s.log(""), Findings(v)))
		}
		s.want(want)
	}
	each(ashlar.InSync, "")
	v.Disks[2].Failed = "EIO"
	each(ashlar.Offline, "disk 2 has failed (n:/d): EIO; pool p is missing replicas (10 of 10 groups): disk 2 is out of service")
	v.Disks[2].Failed = ""
	each(ashlar.Syncing, "disk 2 is healthy again (n:/d); pool p is being repaired (10 of 10 groups): disk 2 is out of date")
	each(ashlar.InSync, "pool p has all its replicas")
}

// No value of a document fails its commit.
func FuzzDocuments(f *testing.F) {
	f.Add([]byte(`{"snapshots":[{"name":"a"},7],"has":{"x":{"turn":1}}}`), []byte(`{"snapshots":{},"has":{"x":null},"life":-1}`))
	f.Add([]byte(`[`), []byte(`null`))
	f.Fuzz(func(t *testing.T, was, now []byte) {
		if len(was)+len(now) > wire.DocumentMax {
			return
		}
		s := newState(t)
		for _, family := range families {
			for _, host := range []string{"desk:1", "gateway n1"} {
				s.put(host, family.prefix, was)
				s.put(host, family.prefix, now)
			}
		}
	})
}
