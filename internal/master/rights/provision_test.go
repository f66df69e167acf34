package rights

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// site is a world with a provisioning key for the volume "ours" and the pool "vm", but not for the pool "vm2".
type site struct {
	*world
	holder      *wire.Principal
	pool, other volume
}

// untagged returns a UUID of a release before 0.14.0.
func untagged(n int) string { return fmt.Sprintf("%08x-0000-4000-8000-000000000000", n) }

func record(pool, name, uuid string, ino ashlar.Inode, snapshots ...imageSnapshot) []byte {
	b, _ := json.Marshal(&imageRecord{Format: 1, Pool: pool, Name: name, UUID: uuid, Size: 512, BlockSize: 512, Inode: ino, Snapshots: snapshots})
	return b
}

func write(name string, value []byte) *wire.PutDocuments {
	return &wire.PutDocuments{Documents: []wire.Document{{Name: name, Value: value, Delete: value == nil}}}
}

var (
	visibleRecords = []string{
		"address-node/n1", "address/192.0.2.1", "export-published/ours:/d//n/", "export/ours:/", "gateway/n1", "image-target/vm/old/", "image/vm/old", "image/vm/served",
		"lun/" + untagged(1), "owner/" + untagged(1), "portal/192.0.2.1:3260",
	}
	hiddenRecords = []string{
		"account/a", "addressbook", "export-keytab", "export-published/theirs:/d//n/", "export/theirs:/", "gateway-ports", "image-target/vm2/old/", "image/vm2/old", "iscsi",
		"lun-file/0", "lun/" + untagged(2), "owner/" + untagged(2), "s3key/k", "schedule/s", "target/t",
	}
)

func newSite(t *testing.T) *site {
	s := &site{world: newWorld(t)}
	s.pool, s.other = s.volume(ashlar.ImageVolume("vm")), s.volume(ashlar.ImageVolume("vm2"))
	s.holder = s.key(wire.Rights{Provision: true, Volumes: []ashlar.VolumeID{s.pool.ID}})
	values := map[string][]byte{
		"image/vm/old":    record("vm", "old", untagged(1), s.pool.file),
		"image/vm2/old":   record("vm2", "old", untagged(2), s.other.file),
		"image/vm/served": record("vm", "served", untagged(3), s.pool.file, imageSnapshot{Name: "s", UUID: untagged(4), Size: 512, Inode: s.pool.file}),
		"target/t":        []byte(`{"luns":[{"source":"vm/served@s"},{"source":"vm/older"}]}`),
	}
	for _, name := range slices.Concat(visibleRecords, hiddenRecords) {
		s.must(nil, write(name, append([]byte{}, values[name]...)))
	}
	return s
}

func TestAProvisioningKeyStaysInItsPoolsAndVolumes(t *testing.T) {
	s := newSite(t)
	dir := func(v volume) ashlar.Inode {
		return s.must(nil, &wire.Make{Parent: v.Root, Name: "d", Type: ashlar.TypeDir}).(*wire.Entry).Attr.Inode
	}
	lock := func(name string) wire.Message { return &wire.SetName{Name: name, Mode: wire.EX} }
	trash := func(value []byte) wire.Message {
		return &wire.SetXattr{Inode: s.pool.file, Name: wire.TrashImageXattr, Value: value}
	}
	create := func(uuid string, ino ashlar.Inode, snapshots ...imageSnapshot) wire.Message {
		return write("image/vm/new", record("vm", "new", uuid, ino, snapshots...))
	}
	uuid, foreignUUID := wire.TagImageUUID(untagged(9), "vm"), wire.TagImageUUID(untagged(9), "vm2")
	altered := func(from, to string) wire.Message {
		return write("image/vm/new", bytes.Replace(record("vm", "new", uuid, s.pool.file), []byte(from), []byte(to), 1))
	}
	for want, requests := range map[error]map[string]wire.Message{
		nil: {
			"lock the pool":         lock("images/vm"),
			"lock a name":           lock("images/vm/new"),
			"create a file":         &wire.Make{Parent: s.pool.Root},
			"resize a file":         &wire.SetAttr{Inode: s.pool.file, Valid: wire.SetSize},
			"clone a file":          &wire.Clone{Source: s.pool.file, Parent: s.pool.Root},
			"remove a file":         &wire.Remove{Parent: s.pool.Root},
			"create an image":       create(uuid, s.pool.file),
			"rename an older image": create(untagged(1), s.pool.file),
			"set limits":            altered(`}`, `,"limits":{"iops":1}}`),
			"mark for the trash":    trash(record("vm", "old", untagged(1), s.pool.file)),
			"delete an image":       write("image/vm/old", nil),
			"delete reservations":   write("lun/"+untagged(1), nil),
			"ask for an owner":      &wire.GetImageOwner{UUID: untagged(1)},
			"publish an image":      write("image-target/vm/old/", []byte("{}")),
			"decrypt its secret":    &wire.CryptTargetSecret{Record: "image-target/vm/old/", Decrypt: true},
			"publish a directory":   write("export-published/ours:/d//n/", []byte("{}")),
			"set a directory quota": &wire.SetQuota{Inode: dir(s.ours)},
		},
		ashlar.Busy: {
			"delete the image of a LUN":    write("image/vm/served", nil),
			"delete the snapshot of a LUN": write("image/vm/served", record("vm", "served", untagged(3), s.pool.file)),
		},
		ashlar.Permission: {
			"lock another pool":            lock("images/vm2"),
			"lock a name there":            lock("images/vm2/old"),
			"own a foreign image":          lock("image/" + untagged(2)),
			"own a newer foreign image":    lock("image/" + foreignUUID),
			"lock an address":              lock("address/192.0.2.1"),
			"clone a foreign file":         &wire.Clone{Source: s.other.file, Parent: s.pool.Root},
			"create in another pool":       write("image/vm2/new", record("vm2", "new", foreignUUID, s.other.file)),
			"name a foreign image's file":  create(uuid, s.other.file),
			"name a file of a volume":      create(uuid, s.theirs.file),
			"name a future file":           create(uuid, s.other.file+1000),
			"name a directory":             create(uuid, s.pool.Root),
			"name a foreign snapshot":      create(uuid, s.pool.file, imageSnapshot{Name: "s", UUID: uuid, Size: 512, Inode: s.other.file}),
			"roll back to a foreign file":  write("image/vm/old", record("vm", "old", untagged(1), s.other.file)),
			"take a foreign UUID":          create(untagged(2), s.pool.file),
			"take a deleted foreign UUID":  create(foreignUUID, s.pool.file),
			"claim another pool":           altered(`"vm"`, `"vm2"`),
			"claim another name":           altered(`"new"`, `"old"`),
			"write a newer format":         altered(`"format":1`, `"format":2`),
			"write a block size of 0":      altered(`"block_size":512`, `"block_size":0`),
			"write an unknown field":       altered(`{`, `{"x":1,`),
			"repeat a field":               altered(`{`, `{"Inode":1,`),
			"write invalid limits":         altered(`}`, `,"limits":{"burst_ms":1}}`),
			"write no JSON":                altered(`{`, ``),
			"trash a foreign record":       trash(record("vm2", "old", untagged(2), s.pool.file)),
			"trash a record in a journal":  &wire.Journal{List: []wire.Journaled{{Body: &wire.SetXattr{Name: wire.TrashImageXattr}}}},
			"write an owner record":        write("owner/"+untagged(1), []byte("{}")),
			"publish a foreign directory":  write("export-published/theirs:/d//n/", []byte("{}")),
			"publish the files of a pool":  write("export-published/"+ashlar.ImageVolume("vm")+":///n/", []byte("{}")),
			"write an export":              write("export/ours:/", []byte("{}")),
			"remove an address":            write("address/192.0.2.1", nil),
			"ask for a foreign owner":      &wire.GetImageOwner{UUID: untagged(2)},
			"decrypt a foreign secret":     &wire.CryptTargetSecret{Record: "image-target/vm2/old/", Decrypt: true},
			"decrypt an account's secret":  &wire.CryptTargetSecret{Record: "vm", Decrypt: true},
			"set a foreign quota":          &wire.SetQuota{Inode: dir(s.theirs)},
			"set the volume's quota":       &wire.SetQuota{Inode: s.ours.Root},
			"take a named volume snapshot": &wire.CreateSnapshot{Volume: s.ours.ID},
		},
	} {
		for name, m := range requests {
			o := &wire.Operation{Session: s.session, Body: m}
			if err := Check(s, s.holder, o); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", name, err, want)
			}
			for _, r := range []wire.Rights{{Volumes: s.holder.Volumes}, {Volumes: s.holder.Volumes, Provision: true, ReadOnly: true}, {Provision: true}} {
				if want == nil && Check(s, &wire.Principal{Kind: wire.PrincipalKey, Rights: r}, o) == nil {
					t.Errorf("%s is allowed with %+v", name, r)
				}
			}
		}
	}
}

func TestAProvisioningKeyReachesOnlyItsRecords(t *testing.T) {
	s := newSite(t)
	var seen []string
	for _, name := range slices.Concat(visibleRecords, hiddenRecords) {
		for end := range len(name) + 1 {
			m := &wire.ListDocuments{Prefix: name[:end]}
			if reply, err := s.do(s.holder, m); err == nil && Show(s, nil, s.holder, m, reply) == nil {
				for _, d := range reply.(*wire.DocumentsPage).Documents {
					seen = append(seen, d.Name)
				}
			}
		}
	}
	slices.Sort(seen)
	if seen = slices.Compact(seen); !slices.Equal(seen, visibleRecords) {
		t.Errorf("the key sees %q", seen)
	}
	for _, name := range hiddenRecords {
		for _, value := range [][]byte{nil, []byte("{}")} {
			m := write("image/vm/old", nil) // an allowed change comes first
			m.Documents = append(m.Documents, write(name, value).Documents...)
			if _, err := s.do(s.holder, m); !errors.Is(err, ashlar.Permission) {
				t.Errorf("write %q to %s: %v", value, name, err)
			}
		}
	}
}

func TestAnOlderReleaseReadsAProvisioningKeyAsAnOrdinaryKey(t *testing.T) {
	const deleted = 1<<32 - 1
	for _, volumes := range [][]ashlar.VolumeID{nil, {3, 4}} {
		b := key.Encode(&wire.Principal{Rights: wire.Rights{Provision: true, Volumes: volumes}})
		if !bytes.Equal(b, key.Encode(&wire.Principal{Rights: wire.Rights{Volumes: append(volumes, deleted)}})) {
			t.Errorf("volumes %v are encoded as %x", volumes, b)
		}
		var h wire.Principal
		if err := key.Decode(b, &h); err != nil || h.Provision != (volumes != nil) || len(h.Volumes) != max(len(volumes), 1) {
			t.Errorf("volumes %v are decoded as %+v: %v", volumes, h.Rights, err)
		}
	}
}

func FuzzImageRecord(f *testing.F) {
	f.Add(record("vm", "a", untagged(1), 5, imageSnapshot{Name: "s", UUID: untagged(2), Size: 512, Inode: 6}))
	f.Fuzz(func(t *testing.T, value []byte) {
		var fields map[string]json.RawMessage
		r, ok := parseImageRecord(value)
		if ok && (json.Unmarshal(value, &fields) != nil || string(fields["inode"]) != fmt.Sprint(uint64(r.Inode)) || strings.ContainsAny(r.Name, "/:@")) {
			t.Errorf("%s was accepted as %+v", value, r)
		}
	})
}
