package rights

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/transport/trust/trusttest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestEveryKindIsDecided(t *testing.T) {
	const both = " GetGroups GetStatus GetStatusPage ListDocuments WatchDocuments ListSnapshots "
	requests := strings.Fields(both + "FindLeader SessionOpen SessionHello SessionRenew SessionClose WatchRecalls SyncTrust RenewCertificate")
	reads := strings.Fields(both + `Outcome FindVolume GetPool ListDirectoryPools Lookup GetAttr Readlink Readdir GetXattr GetXattrs ListXattr StatFS StatSpace GetQuotas Access Open
		GetOwnerQuotas GetFreeSpace CloneTemporary
		Release GetJournalKinds GetClock AcquireLease ReturnLeases TestLock SetLock WaitLock ReclaimLocks SetName WaitName WatchName GetImageWriter CheckBase HasBuckets`)
	changes := strings.Fields(`Make Link Remove Rename Clone CloneInto SetXattr RemoveXattr SetAttr Accessed ReserveInodes Journal JournalCommit Replay
		GetSpaceReservation Reserve Grow Commit Commits RaiseLeases InheritLeases DelegateLocks ReturnLocks CreateSnapshot DeleteSnapshot SetImageWriter ReportRestore RestoreObject`)
	w := newWorld(t)
	for _, k := range wire.Kinds() {
		m := wire.New(k)
		name := reflect.TypeOf(m).Elem().Name()
		if name == "Operation" {
			continue
		}
		w.harmless(m)
		for _, c := range []struct {
			who  *wire.Principal
			m    wire.Message
			want []string
		}{
			{w.key(wire.Rights{}), m, requests},
			{w.key(wire.Rights{}), &wire.Operation{Body: m}, slices.Concat(reads, changes)},
			{w.key(wire.Rights{Provision: true}), m, requests},
			{w.key(wire.Rights{Provision: true}), &wire.Operation{Body: m}, slices.Concat(reads, changes, []string{"SetQuota", "CloneTogether"})},
			{w.key(wire.Rights{ReadOnly: true}), &wire.Operation{Body: m}, reads},
			{w.key(wire.Rights{}), &wire.Operation{Body: m, For: wire.OnBehalf{ClientEpoch: wire.ClientEpoch{ID: 1}}}, nil},
			{&wire.Principal{Kind: wire.PrincipalToken}, m, nil},
		} {
			if err := Check(w, c.who, c.m); (err == nil) != slices.Contains(c.want, name) {
				t.Errorf("%s in %T with %+v: %v", name, c.m, c.who.Rights, err)
			}
		}
		if Open(k) != slices.Contains(requests, name) {
			t.Errorf("%s is open: %v", name, Open(k))
		}
	}
}

// walk calls f for every value in v, before those within it.
func walk(v reflect.Value, f func(reflect.Value)) {
	if v.CanSet() {
		f(v)
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		walk(v.Elem(), f)
	case reflect.Struct:
		for i := range v.NumField() {
			walk(v.Field(i), f)
		}
	case reflect.Slice:
		for i := range v.Len() {
			walk(v.Index(i), f)
		}
	}
}

// harmless has a message name only what is ours, and returns where it names inodes.
func (w *world) harmless(m wire.Message) (inos []*ashlar.Inode) {
	name := "ours:lock"
	switch m := m.(type) {
	case *wire.CreateSnapshot:
		m.Temporary = true
	case *wire.FindVolume:
		name = "ours"
	case *wire.ListDocuments, *wire.WatchDocuments:
		name = images
	}
	walk(reflect.ValueOf(m), func(v reflect.Value) {
		switch p := v.Addr().Interface().(type) {
		case *ashlar.Inode:
			*p, inos = w.ours.file, append(inos, p)
		case *ashlar.VolumeID:
			*p = w.ours.ID
		case *string:
			*p = name
		case *wire.Message:
			if *p == nil {
				*p = new(wire.Make)
			}
		}
		if v.Kind() == reflect.Slice && v.Len() == 0 {
			v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		}
	})
	return inos
}

func journaled() []wire.Message {
	return []wire.Message{&wire.Make{}, &wire.Remove{}, &wire.Rename{}, &wire.SetAttr{}, &wire.Link{}, &wire.SetXattr{}, &wire.RemoveXattr{}}
}

func TestEveryInodeThatAnOperationNamesIsLookedAt(t *testing.T) {
	w := newWorld(t)
	var all []wire.Message
	for k := range rules {
		all = append(all, wire.New(k))
	}
	for _, body := range journaled() {
		all = append(all, &wire.Journal{List: []wire.Journaled{{Body: body}}})
	}
	for _, m := range all {
		switch m.(type) {
		case *wire.Release, *wire.RaiseLeases, *wire.ReturnLeases, *wire.SessionHello: // of what the session holds
			continue
		}
		for i, ino := range w.harmless(m) {
			ours := Check(w, w.key(wire.Rights{Provision: true}), &wire.Operation{Body: m})
			*ino = w.theirs.file
			for _, provision := range []bool{false, true} {
				if theirs := Check(w, w.key(wire.Rights{Provision: provision}), &wire.Operation{Body: m}); ours != nil || !errors.Is(theirs, ashlar.Permission) {
					t.Errorf("inode %d of %T: ours %v, theirs %v", i, m, ours, theirs)
				}
			}
			*ino = w.ours.file
		}
	}
}

func (w *world) reserve(h *wire.Principal) ashlar.Inode {
	return w.must(h, &wire.ReserveInodes{Inode: w.ours.Root, N: 5}).(*wire.ReserveInodesReply).First
}

func TestASessionClaimsOnlyWhatItCanHaveHad(t *testing.T) {
	w := newWorld(t)
	h := w.key(wire.Rights{})
	unmade := w.reserve(h)
	for ino, kept := range map[ashlar.Inode]bool{w.ours.file: true, unmade: true, w.theirs.file: false, unmade + 100: false} {
		hello := &wire.SessionHello{Opens: []ashlar.Inode{ino}, Leases: []wire.HeldLease{{Inode: ino, Mode: wire.LeaseExclusive}}}
		back := &wire.ReturnLeases{Leases: []wire.HeldLease{{Inode: ino, Open: true}}}
		err := errors.Join(Check(w, h, hello), Check(w, h, &wire.Operation{Body: back}))
		if err != nil || (len(hello.Opens) == 1) != kept || (len(hello.Leases) == 1) != kept || back.Leases[0].Open != kept {
			t.Errorf("inode %x: %+v, %+v, %v", ino, hello, back, err)
		}
		if Check(w, w.key(wire.Rights{ReadOnly: true}), hello); len(hello.Leases) > 0 {
			t.Errorf("a reader has %+v", hello.Leases)
		}
	}
}

func (w *world) journal(h *wire.Principal, ino ashlar.Inode) ashlar.Kind {
	m := &wire.Make{Parent: w.ours.Root, Name: fmt.Sprint(ino), Type: ashlar.TypeFile, Exclusive: true}
	return w.must(h, &wire.Journal{List: []wire.Journaled{{Inode: ino, Body: m}}}).(*wire.JournalReply).Results[0].What
}

func TestAJournalUsesOnlyTheNumbersOfItsKey(t *testing.T) {
	w := newWorld(t)
	h, other := w.key(wire.Rights{}), w.key(wire.Rights{})
	other.ID++
	before, ours, after := w.reserve(nil), w.reserve(h), w.reserve(other)
	for ino := before; ino < after+5; ino++ {
		if what := w.journal(h, ino); (what == ashlar.Other) != (ino == ours || ino == ours+2) {
			t.Errorf("number %d from the first of its five: %v", int64(ino-ours), what)
		}
	}
}

func TestTheOutcomeOfAJournalComesWithGrants(t *testing.T) {
	w := newWorld(t)
	h, keyRing := w.key(wire.Rights{}), trusttest.New(t, nil).Node("n1")
	w.journal(h, w.reserve(h))
	session.Expire(w, w.session, 0)
	m := &wire.Outcome{Session: w.session, Seq: w.seq}
	reply, _ := session.Outcome(w, m)
	var r wire.JournalReply
	if err := Show(w, keyRing, h, m, reply); err != nil || wire.Decode(reply.Result, &r) != nil {
		t.Fatal(reply, err)
	}
	if terms, err := keyRing.Granted(h.ID, r.Results[0].Object.Layer, r.Results[0].Object.Grant); err != nil || !terms.Write {
		t.Errorf("%+v", r)
	}
}

func TestAKeyFindsItsImagesBehindPagesOfOthers(t *testing.T) {
	w := newWorld(t)
	h := w.key(wire.Rights{Volumes: []ashlar.VolumeID{w.volume(ashlar.ImageVolume("default")).ID}})
	put := func(name, value string) {
		w.must(nil, &wire.PutDocuments{Documents: []wire.Document{{Name: name, Value: []byte(value)}}})
	}
	for i := range 40 {
		put(fmt.Sprint("image/a/", i), fmt.Sprintf(`{"uuid":"%d"}%*s`, i, 60<<10, ""))
	}
	put("image/default/disk", `{"uuid":"ours"}`)
	m := &wire.ListDocuments{Prefix: images}
	page := w.must(h, m).(*wire.DocumentsPage)
	if err := Show(w, nil, h, m, page); err != nil || page.More || len(page.Documents) != 1 || page.Documents[0].Name != "image/default/disk" {
		t.Errorf("%d documents, more %v: %v", len(page.Documents), page.More, err)
	}
	for name, want := range map[string]bool{
		"image/ours": true, "ours:x": true, "image/3": false, "image/none": false, "images/default": false,
		"theirs:x": false, "ours": false, "gateways": false, "address/fd00::1": false,
	} {
		if _, err := w.do(h, &wire.SetName{Name: name, Mode: wire.EX}); (err == nil) != want {
			t.Errorf("lock %s: %v", name, err)
		}
	}
}

func TestAKeyWritesToTheImageThatItOwnsAndToNoSnapshot(t *testing.T) {
	for _, all := range []bool{false, true} {
		w, keyRing := newWorld(t), trusttest.New(t, nil).Node("n1")
		v := w.volume(ashlar.ImageVolume("default"))
		h := w.key(wire.Rights{Volumes: []ashlar.VolumeID{v.ID}})
		if all {
			h.Volumes = nil
		}
		snapshot := w.must(nil, &wire.Make{Parent: v.Root, Name: "a@s", Type: ashlar.TypeFile}).(*wire.Entry).Attr.Inode
		value := fmt.Appendf(nil, `{"uuid":"u","inode":%d,"snapshots":[{"uuid":"s","inode":%d}]}`, v.file, snapshot)
		w.must(nil, &wire.PutDocuments{Documents: []wire.Document{{Name: "image/default/a", Value: value}}})
		writable := func(m wire.Message) (n int) {
			reply, err := w.do(h, m)
			if errors.Is(err, ashlar.Permission) {
				return 0
			}
			if err != nil || Show(w, keyRing, h, &wire.Operation{Session: w.session, Body: m}, reply) != nil {
				t.Fatalf("%T: %v", m, err)
			}
			wire.EachObject(reply, func(o *wire.Object, _ *ashlar.Attr) {
				if terms, err := keyRing.Granted(h.ID, o.Layer, o.Grant); err != nil {
					t.Errorf("%T%+v gives no grant", m, m)
				} else if terms.Write {
					n++
				}
			})
			return n
		}
		for owned := range 2 {
			for m, want := range map[wire.Message]int{
				&wire.Open{Inode: v.file, Write: true}: owned, &wire.GetAttr{Inode: v.file}: owned,
				&wire.Open{Inode: snapshot, Write: true}: 0, &wire.GetAttr{Inode: snapshot}: 0, &wire.Lookup{Parent: v.Root, Name: "a@s"}: 0,
				&wire.Readdir{Inode: v.Root, Plus: true, Limit: 9}: 0, &wire.Readdir{Inode: w.ours.Root, Plus: true, Limit: 9}: 1,
			} {
				if got := writable(m); got != want {
					t.Errorf("%d images owned: %T%+v gives %d grants to write", owned, m, m, got)
				}
			}
			for _, mode := range []wire.LockMode{wire.NL, wire.CR, wire.CW, wire.PR} { // which others could have beside it
				if _, err := w.do(h, &wire.SetName{Name: "image/u", Mode: mode}); !errors.Is(err, ashlar.Permission) {
					t.Errorf("%d images owned: the lock in mode %v: %v", owned, mode, err)
				}
			}
			w.must(h, &wire.SetName{Name: "image/u", Mode: []wire.LockMode{wire.PW, wire.EX}[owned]})
		}

		// What a key that only reads is refused is a change.
		reader := w.key(wire.Rights{ReadOnly: true})
		changes := []wire.Message{&wire.Open{Truncate: true, Write: true}, &wire.AcquireLease{Mode: wire.LeaseExclusive}}
		for k := range rules {
			changes = append(changes, wire.New(k))
		}
		for _, m := range changes {
			o := &wire.Operation{Session: w.session, Body: m}
			inos := w.harmless(m)
			if _, times := m.(*wire.Accessed); times || len(inos) == 0 || !errors.Is(Check(w, reader, o), ashlar.ReadOnly) {
				continue
			}
			for _, ino := range inos {
				*ino = v.file
			}
			if _, record := m.(*wire.SetImageWriter); record {
				if err := Check(w, h, o); err != nil {
					t.Errorf("the owner cannot store its writer record: %v", err)
				}
				o.Session++ // which does not own the image
			}
			if _, own := m.(*wire.RaiseLeases); !own && !errors.Is(Check(w, h, o), ashlar.Permission) {
				t.Errorf("%T of an image is not refused", m)
			}
		}
	}
}

// anything returns an operation that decodes, of values that are likely to mean something.
func anything(rng *rand.Rand, kinds []wire.Kind) wire.Message {
	for {
		m := wire.New(kinds[rng.IntN(len(kinds))])
		walk(reflect.ValueOf(m), func(v reflect.Value) {
			switch p := v.Addr().Interface().(type) {
			case *ashlar.Inode, *ashlar.LayerID:
				v.SetUint(ashlar.InPartition[uint64](key.VolumePartition, 1+rng.Uint64N(1+rng.Uint64N(16))))
			case *ashlar.FileType:
				*p = []ashlar.FileType{ashlar.TypeFile, ashlar.TypeDir, ashlar.TypeSymlink, 0}[rng.IntN(4)]
			case *string:
				*p = []string{"a", "b", "c", "..", "", "user.a", "system.posix_acl_access", "ours:a", strings.Repeat("n", ashlar.PathMax)}[rng.IntN(9)]
			case *bool:
				*p = rng.IntN(2) == 0
			case *wire.Message:
				*p = journaled()[rng.IntN(7)]
			default:
				if n := rng.IntN(4); v.Kind() == reflect.Slice {
					v.Set(reflect.MakeSlice(v.Type(), n, n))
				} else if v.CanUint() {
					v.SetUint([]uint64{0, 1, 1, 2, rng.Uint64N(8), 1 << rng.IntN(12), 1<<64 - 1}[rng.IntN(7)])
				}
			}
		})
		if b, err := wire.Encode(nil, m); err == nil && wire.Decode(b, m) == nil {
			return m
		}
	}
}

func FuzzAKeyThatSendsAnythingStaysWithinItsRights(f *testing.F) {
	for seed := range uint64(24) {
		f.Add(seed)
	}
	kinds := slices.Sorted(maps.Keys(rules))
	f.Fuzz(func(t *testing.T, seed uint64) {
		w, rng := newWorld(t), rand.New(rand.NewPCG(seed, 0))
		h := w.key(wire.Rights{ReadOnly: seed%4 == 0, Squash: seed%4 == 1, Provision: seed%4 == 2})
		theirs := func(ino ashlar.Inode) bool { return ino == w.theirs.Root || ino == w.theirs.file }
		w.reserve(w.key(wire.Rights{}))
		for range 1000 {
			m, last := anything(rng, kinds), w.seq
			if rng.IntN(8) == 0 {
				w.seq-- // it is used again
			}
			reply, _ := w.do(h, m)
			w.seq = last + 1
			if touched := w.Touched(); slices.ContainsFunc(touched, theirs) || h.ReadOnly && len(touched) > 0 {
				t.Fatalf("%T%+v has changed %x", m, m, touched)
			}
			wire.EachObject(reply, func(o *wire.Object, a *ashlar.Attr) {
				if o.Layer == ashlar.LayerID(w.theirs.file+1) || a != nil && theirs(a.Inode) {
					t.Fatalf("%T%+v shows %+v", m, m, reply)
				}
			})
		}
		if h.Squash {
			if a := w.must(nil, &wire.Lookup{Parent: w.ours.Root, Name: "a"}).(*wire.Entry).Attr; a.UID != 0 || a.Mode != 0o600 || a.Version != 1 {
				t.Fatalf("the file of root has become %+v", a)
			}
		}
	})
}

func TestARefusedChangeOfImagesOrSchedulesDoesNotMentionLocks(t *testing.T) {
	w := newWorld(t)
	h := w.key(wire.Rights{})
	for name, want := range map[string]string{
		"images/default": "cannot create, change or delete images", "schedule/hourly": "ashlar key create --admin", "mine": "VOLUME:NAME",
	} {
		if _, err := w.do(h, &wire.SetName{Name: name, Mode: wire.EX}); !errors.Is(err, ashlar.Permission) || !strings.Contains(err.Error(), want) {
			t.Errorf("lock %s: %v, want %q", name, err, want)
		}
	}
}

func TestASquashedKeyCannotListTheUsageOfAllOwners(t *testing.T) {
	w := newWorld(t)
	for _, squash := range []bool{false, true} {
		for _, all := range []bool{false, true} {
			err := Check(w, w.key(wire.Rights{Squash: squash}), &wire.Operation{Body: &wire.GetOwnerQuotas{Inode: w.ours.file, All: all}})
			if (err != nil) != (squash && all) {
				t.Errorf("squash %v, all owners %v: %v", squash, all, err)
			}
		}
	}
}
