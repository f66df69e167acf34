// Package randombucket makes random changes to an S3 bucket, and describes a bucket for comparison.
// It talks to the masters, and needs no gateway.
package randombucket

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var superuser = ashlar.Cred{Checked: true}

// keys are paths, folders, keys that are in each other's way, and keys that are no paths.
var keys = []string{"a", "a/b", "dir/", "dir/x", "dir/sub/y", "/abs", "c//d", ".ashlar-bucket", strings.Repeat("é", 200)}

// Bucket is a bucket that is changed through two clients.
type Bucket struct {
	Record *admin.Bucket
	Files  *client.Volume // of the bucket's volume
	// Objects sends the S3 operations. It must not be the client of Files, whose caches they would bypass.
	Objects *client.Client
	Locks   bool // lock some versions for a day
}

func do(ctx context.Context, c *client.Client, m, reply wire.Message) error {
	return plumbing.Wire(c.Admin()).Do(ctx, m, reply)
}

func refOf(b *admin.Bucket) wire.BucketRef { return wire.BucketRef{Name: b.Name, ID: b.ID} }

// Change makes n random changes. Some are refused, as in any bucket.
func (b *Bucket) Change(ctx context.Context, r *rand.Rand, n int) error {
	refusals := []ashlar.Kind{ashlar.NotOwner, ashlar.NotExist, ashlar.Exist, ashlar.NotDir, ashlar.IsDir, ashlar.Busy}
	for range n {
		if err := b.change(ctx, r); err != nil && !slices.Contains(refusals, ashlar.KindOf(err)) {
			return err
		}
	}
	return nil
}

func (b *Bucket) change(ctx context.Context, r *rand.Rand) error {
	ref, key, version := refOf(b.Record), keys[r.IntN(len(keys))], wire.LatestVersion
	all, err := list(ctx, b.Objects, ref)
	if err != nil {
		return err
	}
	if len(all) > 0 && r.IntN(2) == 0 {
		o := all[r.IntN(len(all))]
		key, version = o.Key, o.Version
	}
	var lock wire.ObjectLock
	if b.Locks && r.IntN(4) == 0 {
		lock = []wire.ObjectLock{{Mode: wire.Compliance, Until: time.Now().Add(24 * time.Hour).UnixNano()}, {LegalHold: wire.LegalHoldOn}}[r.IntN(2)]
	}
	tags, reply := []wire.Pair{{Name: "n", Value: fmt.Sprint(r.Uint32())}}, &wire.BucketObject{}
	switch r.IntN(10) {
	case 0:
		return do(ctx, b.Objects, &wire.DeleteObject{BucketRef: ref, Key: key}, reply)
	case 1:
		return do(ctx, b.Objects, &wire.DeleteObject{BucketRef: ref, Key: key, Version: version}, reply)
	case 2, 3:
		if n := tags[0].Value; n[len(n)-1] < '4' {
			return do(ctx, b.Objects, &wire.SetObjectACL{BucketRef: ref, Key: key, Version: version, Public: n[len(n)-1] > '0'}, reply)
		}
		m := &wire.SetObject{BucketRef: ref, Key: key, Version: version, SetTags: true, Tags: tags, Lock: lock}
		m.SetRetention, m.SetLegalHold = lock.Mode != wire.NoRetention, lock.LegalHold != wire.LegalHoldUnset
		return do(ctx, b.Objects, m, reply)
	case 4:
		return b.writeFile(b.Record.Path[1:]+"/mounted", r)
	case 5:
		_, err := admin.ChangeBucket(ctx, b.Objects, b.Record, func(x *admin.Bucket) { x.Tags = map[string]string{"n": tags[0].Value} })
		return err
	}
	m := &wire.PutObject{BucketRef: ref, Key: key, Lock: lock, Info: wire.ObjectInfo{ETag: fmt.Sprintf("%x", r.Uint64()), Headers: tags}}
	m.Info.SetPublic(m.Info.ETag[len(m.Info.ETag)-1] < '8')
	if !strings.HasSuffix(key, "/") {
		if err := b.stage(ctx, m, r); err != nil {
			return err
		}
	}
	return do(ctx, b.Objects, m, reply)
}

func (b *Bucket) writeFile(name string, r *rand.Rand) error {
	f, err := b.Files.Create(name)
	if err != nil {
		return err
	}
	_, err = f.Write(fmt.Append(nil, r.Uint64()))
	return errors.Join(err, f.Sync(), f.Close())
}

// stage gives a new object the data of a file, as a copy within the volume does.
func (b *Bucket) stage(ctx context.Context, m *wire.PutObject, r *rand.Rand) error {
	const name = "upload.tmp"
	if err := b.writeFile(name, r); err != nil {
		return err
	}
	info, err := b.Files.Stat(name)
	if err != nil {
		return err
	}
	var source wire.Entry
	if err := do(ctx, b.Objects, &wire.GetAttr{Inode: info.Sys().(*ashlar.Attr).Inode}, &source); err != nil {
		return err
	}
	var staged wire.StageFilesReply
	if err := do(ctx, b.Objects, &wire.StageFiles{BucketRef: m.BucketRef, Count: 1, Source: source.Attr.Inode, Content: source.Attr.Version}, &staged); err != nil {
		return err
	}
	m.Inode, m.Size = staged.Files[0].Inode, source.Attr.Size
	return b.Files.Remove(name)
}

func list(ctx context.Context, c *client.Client, ref wire.BucketRef) (all []wire.BucketObject, _ error) {
	for m := (&wire.ListObjects{BucketRef: ref, Of: wire.ListVersions, Limit: wire.ObjectPageMax}); ; {
		var page wire.ObjectPage
		if err := do(ctx, c, m, &page); err != nil {
			return nil, err
		}
		if all, m.From = append(all, page.Objects...), page.Next; m.From == "" {
			return all, nil
		}
	}
}

// Version is all that S3 shows of a version, with a hash of its data.
type Version struct {
	Key    string
	ID     wire.VersionID
	Latest bool
	Lock   wire.ObjectLock
	Rest   string
}

// Locked reports whether the version has a retention period or a legal hold.
func (v Version) Locked() bool {
	return v.Lock.Mode != wire.NoRetention || v.Lock.LegalHold == wire.LegalHoldOn
}

// State is the settings of a bucket, and its versions in the order of a listing.
type State struct {
	Settings string
	Versions []Version
}

// Describe reads all of a bucket.
func Describe(ctx context.Context, c *client.Client, name string) (s State, err error) {
	b, err := c.Admin().Bucket(ctx, name)
	if err != nil {
		return s, err
	}
	s.Settings = fmt.Sprint(b.Versioning, b.ObjectLock, b.Retention, b.PublicRead, b.Policy, b.Tags, b.ACLs, b.Block(), b.Location)
	all, err := list(ctx, c, refOf(&b.Bucket))
	if err != nil {
		return s, err
	}
	fs, err := plumbing.OpenFS(ctx, c, b.Volume, nil)
	if err != nil {
		return s, err
	}
	defer func() { err = errors.Join(err, fs.Close(ctx)) }()
	for _, listed := range all {
		var o wire.BucketObject
		if err := do(ctx, c, &wire.GetObject{BucketRef: refOf(&b.Bucket), Key: listed.Key, Version: listed.Version}, &o); err != nil {
			return s, err
		}
		data, err := read(ctx, fs, &o)
		if err != nil {
			return s, err
		}
		s.Versions = append(s.Versions, Version{o.Key, o.Version, o.Latest, o.Lock, fmt.Sprintf("%v %d %+v %.8x", o.Marker, o.Modified, o.Info, sha256.Sum256(data))})
	}
	return s, nil
}

func read(ctx context.Context, fs *file.FS, o *wire.BucketObject) ([]byte, error) {
	if o.Size == 0 {
		return nil, nil
	}
	h, err := fs.Open(ctx, superuser, o.Inode, file.Read)
	if err != nil {
		return nil, err
	}
	data := make([]byte, o.Size)
	_, err = h.ReadAt(ctx, data, 0)
	return data, errors.Join(err, h.Close(ctx))
}

// CheckRollback compares the state after a rollback with that of its snapshot. Each version that was locked
// before the rollback must have stayed, with its lock (I-13). Nothing else may differ.
func CheckRollback(snapshot, before, after State) error {
	index := func(s State, v Version) int {
		return slices.IndexFunc(s.Versions, func(x Version) bool { return x.Key == v.Key && x.ID == v.ID })
	}
	want, got := slices.Clone(snapshot.Versions), slices.Clone(after.Versions)
	for _, v := range slices.DeleteFunc(slices.Clone(before.Versions), func(v Version) bool { return !v.Locked() }) {
		n, past := index(after, v), index(snapshot, v)
		if n < 0 || after.Versions[n].Lock.Until < v.Lock.Until || v.Lock.LegalHold == wire.LegalHoldOn && after.Versions[n].Lock.LegalHold != wire.LegalHoldOn {
			return fmt.Errorf("the locked version %+v is gone or unlocked in %+v", v, after)
		}
		if past >= 0 {
			want[past].Lock = after.Versions[n].Lock
			continue
		}
		got[n].Key = ""
		for _, versions := range [][]Version{want, got} { // a delete marker is the latest version only if no other is newer
			for k := range versions {
				versions[k].Latest = versions[k].Latest && versions[k].Key != v.Key
			}
		}
	}
	if got = slices.DeleteFunc(got, func(v Version) bool { return v.Key == "" }); snapshot.Settings != after.Settings || !slices.Equal(want, got) {
		return fmt.Errorf("the snapshot has %s %+v, but the bucket has %s %+v", snapshot.Settings, want, after.Settings, got)
	}
	return nil
}

// Equal reports whether two buckets look the same to S3 clients.
func (s State) Equal(other State) bool {
	return s.Settings == other.Settings && slices.Equal(s.Versions, other.Versions)
}
