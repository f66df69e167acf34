package siterestore

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/siteconfig"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/harness/randombucket"
)

// site is a cluster, and a store with a site backup that seems to come from another cluster.
type site struct {
	*harness.Fixture
	c       *client.Client
	store   *faultyStore
	options Options
	write   repository.WriteOptions
}

// faultyStore returns no data for some segments. Their indexes have copies.
type faultyStore struct {
	store.Memory
	damaged []string // the checksums of the segments
}

func (s *faultyStore) Read(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if slices.Contains(s.damaged, strings.TrimSuffix(filepath.Base(name), ".segment")) {
		return nil, nil
	}
	return s.Memory.Read(ctx, name, offset, length)
}

func newSite(t *testing.T) *site {
	f := harness.NewFixture(t)
	if f.Binary == "" {
		f.Binary = filepath.Join(f.Dir, "ashlar")
		f.Check(harness.Build(f.Ctx, "cmd/ashlar", f.Binary))
	}
	f.Up("--nodes", "1", "--replicas", "1")
	s := &site{Fixture: f, store: new(faultyStore)}
	s.reconnect()
	t.Cleanup(func() { s.c.Close(f.Ctx) })
	key, err := age.GenerateX25519Identity()
	f.Check(err)
	s.options = Options{Repository: repository.Open(s.store, "site"), Identities: repository.Identities{key}}
	s.write = repository.WriteOptions{Recipients: []string{key.Recipient().String()}, Copies: true}
	return s
}

func (s *site) reconnect() {
	if s.c != nil {
		s.Check(s.c.Close(s.Ctx))
	}
	conf, err := client.LoadConfig(s.ClientFile())
	s.Check(err)
	conf.Name, conf.Cred = "test", &ashlar.Cred{}
	s.c, err = client.DialConfig(s.Ctx, conf)
	s.Check(err)
}

// configStream is the stream of a site backup.
type configStream string

func (c configStream) Header() stream.Header {
	return stream.Header{Image: true, Source: "other/site", Size: uint64(len(c)), To: stream.Snapshot{ID: "1"}}
}

func (c configStream) Send(_ context.Context, _ stream.Position, emit func(*stream.Record) error) error {
	size := uint64(len(c))
	return errors.Join(emit(&stream.Record{Kind: stream.Resize, Size: size}), emit(&stream.Record{Kind: stream.Data, Size: size, Data: []byte(c)}))
}

func (s *site) backUpSite(config string, members ...repository.Member) {
	o := s.write
	o.Site, o.Members = true, members
	_, err := s.options.Repository.Write(s.Ctx, configStream(config), o)
	s.Check(err)
}

func (s *site) restore(ctx context.Context, changed func(siteconfig.Change)) (Result, error) {
	p, err := NewPlan(ctx, s.c, s.options)
	s.Check(err)
	return p.Run(ctx, Observer{Change: changed, Warn: func(string) {}, Member: func(repository.Member) (func(int), func(MemberResult)) {
		return func(int) {}, func(MemberResult) {}
	}})
}

// damageSegments damages the first segments of the only member, except the intact ones.
func (s *site) damageSegments(intact []bool) {
	objects, err := s.store.List(s.Ctx, "_site/")
	s.Check(err)
	i := slices.IndexFunc(objects, func(o store.Object) bool { return strings.HasSuffix(o.Name, ".manifest") })
	text, err := s.store.Read(s.Ctx, objects[i].Name, 0, store.ToEnd)
	var manifest struct{ Segments []struct{ Sum string } }
	s.Check(errors.Join(err, json.Unmarshal(text, &manifest)))
	for i, keep := range intact {
		if !keep {
			s.store.damaged = append(s.store.damaged, manifest.Segments[i].Sum)
		}
	}
}

func (s *site) volume(name string) *client.Volume {
	v, err := s.c.Volume(s.Ctx, name)
	s.Check(err)
	return v
}

func TestAnInterruptedRestoreDoesNotRepeatTheServicesThatItHasApplied(t *testing.T) {
	s := newSite(t)
	config := "[[console_user]]\nname = 'invalid'\n"
	for _, name := range []string{"a", "b", "c"} {
		config += fmt.Sprintf("[[console_user]]\nname = '%s'\npassword = 'a-long-password'\n", name)
	}
	s.backUpSite(config)
	for _, name := range []string{"a", "b"} {
		ctx, interrupt := context.WithCancel(s.Ctx)
		var applied []string
		_, err := s.restore(ctx, func(c siteconfig.Change) {
			if interrupt(); c.Applied {
				applied = append(applied, c.Name)
			}
		})
		if interrupt(); err == nil || !slices.Equal(applied, []string{name}) {
			t.Fatalf("the restore has applied %q, not %s: %v", applied, name, err)
		}
		s.Ashlar("console", "user", "remove", name)
		s.reconnect() // an interrupted command keeps its lock until its session ends
	}
	result, _ := s.restore(s.Ctx, func(siteconfig.Change) {})
	if c := result.Changes; len(c) != 2 || c[0].Name != "invalid" || c[1].Name != "c" || !c[1].Applied {
		t.Errorf("the last restore has made the changes %+v", c)
	}
}

func TestARepeatedRestoreAddsOnlyTheLostFiles(t *testing.T) {
	s := newSite(t)
	a, data := s.c.Admin(), make([]byte, 3<<20)
	rand.Read(data)
	s.Check(a.CreateVolume(s.Ctx, "old", admin.VolumeOptions{}))
	old := s.volume("old")
	info, err := a.CreateBucket(s.Ctx, "photos", admin.BucketOptions{Volume: "old", Path: "/b", Versioning: true})
	s.Check(err)
	for _, etag := range []string{"monday", "tuesday"} {
		ref := wire.BucketRef{Name: info.Name, ID: info.ID}
		s.Check(plumbing.Wire(a).Do(s.Ctx, &wire.PutObject{BucketRef: ref, Key: "key", Info: wire.ObjectInfo{ETag: etag}}, new(wire.BucketObject)))
		s.Check(old.WriteFile("b/key", []byte(etag), 0o644))
	}
	s.Check(errors.Join(old.Mkdir("dir", 0o755), old.WriteFile("dir/large", data, 0o640), old.Link("dir/large", "link"),
		old.WriteFile("taken", data[:10], 0o644), old.WriteFile("empty", nil, 0o644), old.Sync()))
	want, err := randombucket.Describe(s.Ctx, s.c, "photos")
	s.Check(err)
	_, err = old.CreateSnapshot(client.SnapshotOptions{Name: "s"})
	s.Check(err)
	src, err := stream.OpenVolume(s.Ctx, s.c, "old", "", "s")
	s.Check(err)
	o := s.write
	o.SegmentData = 1
	var intact []bool // for each segment, because each has one Data record
	b, err := s.options.Repository.Member("key").Write(s.Ctx, stream.Observe(src, func(r *stream.Record) {
		if r.Kind == stream.Data {
			intact = append(intact, bytes.HasPrefix(r.Data, []byte("{\n  ")) || r.Offset == 1<<20)
		}
	}), o)
	s.Check(errors.Join(err, src.Close(s.Ctx), a.RemoveBucket(s.Ctx, &info.Bucket, admin.RemoveBucketOptions{KeepFiles: true, Purge: true}), a.DeleteVolume(s.Ctx, "old", true)))
	s.backUpSite("format = 1", repository.Member{Name: "new:", Key: "key", Backup: b.ID})

	// All data is damaged, except the settings of the bucket and a part of the large file.
	s.damageSegments(intact)
	expectLost := func(paths ...string) {
		t.Helper()
		result, err := s.restore(s.Ctx, func(siteconfig.Change) {})
		var got []string
		for _, f := range result.Members[0].Lost {
			name, _, _ := strings.Cut(string(f.Path), "/v-")
			got = append(got, name)
		}
		if slices.Sort(got); !slices.Equal(got, paths) || (err == nil) != (len(paths) == 0) {
			t.Fatalf("got %+v, %v; want the lost files %q", result.Members, err, paths)
		}
	}
	for range 2 {
		expectLost("/b/.ashlar-bucket", "/b/key", "/dir/large", "/link", "/taken")
	}
	v := s.volume("new")
	s.Check(errors.Join(v.Rename("dir", "moved"), v.Mkdir("dir", 0o777), v.Remove("empty"), v.WriteFile("taken", []byte("a client's"), 0o644), v.Sync()))
	s.store.damaged = nil
	expectLost("/taken")
	s.Check(v.Rename("taken", "kept"))
	expectLost()

	for name, want := range map[string][]byte{"moved/large": data, "link": data, "taken": data[:10], "kept": []byte("a client's")} {
		if got, err := v.ReadFile(name); !bytes.Equal(got, want) {
			t.Errorf("%s differs: %v", name, err)
		}
	}
	for dir, want := range map[string]int{".": 6, "dir": 0, "moved": 1, "b": 1} {
		if entries, err := v.ReadDir(dir); len(entries) != want {
			t.Errorf("%s has %v: %v", dir, entries, err)
		}
	}
	if link, err := v.Stat("link"); err != nil || link.Mode() != 0o640 || link.Sys().(*ashlar.Attr).Nlink != 2 {
		t.Errorf("the hard link is %+v: %v", link, err)
	}
	if got, err := randombucket.Describe(s.Ctx, s.c, "photos"); err != nil || !got.Equal(want) {
		t.Errorf("the bucket is %+v, not %+v: %v", got, want, err)
	}
}
