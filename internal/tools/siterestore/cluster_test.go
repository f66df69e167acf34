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
	"github.com/ashlarfs/ashlar/internal/state"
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

func newSite(t *testing.T, flags ...string) *site {
	f := harness.NewFixture(t)
	if f.Binary == "" {
		f.Binary = filepath.Join(f.Dir, "ashlar")
		f.Check(harness.Build(f.Ctx, "cmd/ashlar", f.Binary))
	}
	f.Up(append([]string{"--nodes", "1", "--replicas", "1"}, flags...)...)
	s := &site{Fixture: f, store: new(faultyStore)}
	s.reconnect()
	t.Cleanup(func() { s.c.Close(f.Ctx) })
	key, err := age.GenerateX25519Identity()
	f.Check(err)
	s.options = Options{Repository: repository.Open(s.store, "site"), Identities: repository.Identities{key}}
	s.write = repository.WriteOptions{Recipients: []string{key.Recipient().String()}}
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
	old, data := s.createBucket(), make([]byte, 3<<20)
	rand.Read(data)
	s.Check(errors.Join(old.Mkdir("dir", 0o755), old.WriteFile("dir/large", data, 0o640), old.Link("dir/large", "link"),
		old.WriteFile("taken", data[:10], 0o644), old.WriteFile("empty", nil, 0o644), old.Sync()))
	want, err := randombucket.Describe(s.Ctx, s.c, "photos")
	s.Check(err)
	s.backUpDamaged("format = 1", true)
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

// backUpDamaged backs up the volume "old" as the member "new:", and deletes it with its bucket. It damages all
// data, except the second MiB of a file, and perhaps the settings of the bucket.
func (s *site) backUpDamaged(config string, keepSettings bool) {
	a := s.c.Admin()
	_, err := s.volume("old").CreateSnapshot(client.SnapshotOptions{Name: "s"})
	s.Check(err)
	src, err := stream.OpenVolume(s.Ctx, s.c, "old", "", "s")
	s.Check(err)
	o := s.write
	o.SegmentData = 1
	var intact []bool // for each segment, because each has one Data record
	b, err := s.options.Repository.Member("key").Write(s.Ctx, stream.Observe(src, func(r *stream.Record) {
		if r.Kind == stream.Data {
			intact = append(intact, keepSettings && bytes.HasPrefix(r.Data, []byte("{\n  ")) || r.Offset == 1<<20)
		}
	}), o)
	s.Check(errors.Join(err, src.Close(s.Ctx)))
	s.removeBucket()
	s.Check(a.DeleteVolume(s.Ctx, "old", true))
	s.backUpSite(config, repository.Member{Name: "new:", Key: "key", Backup: b.ID})
	s.damageSegments(intact)
}

// createBucket creates the volume "old" with the bucket "photos", which has an object with three old versions:
// two uploads, and the data that was written over the first one.
func (s *site) createBucket() *client.Volume {
	a := s.c.Admin()
	s.Check(a.CreateVolume(s.Ctx, "old", admin.VolumeOptions{}))
	old := s.volume("old")
	info, err := a.CreateBucket(s.Ctx, "photos", admin.BucketOptions{Volume: "old", Path: "/b", Versioning: true})
	s.Check(err)
	for _, etag := range []string{"monday", "tuesday"} {
		ref := wire.BucketRef{Name: info.Name, ID: info.ID}
		s.Check(plumbing.Wire(a).Do(s.Ctx, &wire.PutObject{BucketRef: ref, Key: "key", Info: wire.ObjectInfo{ETag: etag}}, new(wire.BucketObject)))
		s.Check(old.WriteFile("b/key", []byte(etag), 0o644))
	}
	s.Check(old.Sync())
	return old
}

func (s *site) removeBucket() {
	info, err := s.c.Admin().Bucket(s.Ctx, "photos")
	s.Check(err)
	contents, err := randombucket.Describe(s.Ctx, s.c, info.Name)
	s.Check(err)
	for _, v := range contents.Versions {
		if v.Locked() {
			m := &wire.DeleteObject{BucketRef: wire.BucketRef{Name: info.Name, ID: info.ID}, Key: v.Key, Version: v.ID, Bypass: true}
			s.Check(plumbing.Wire(s.c.Admin()).Do(s.Ctx, m, new(wire.BucketObject)))
		}
	}
	s.Check(s.c.Admin().RemoveBucket(s.Ctx, &info.Bucket, admin.RemoveBucketOptions{KeepFiles: true, Purge: true}))
}

func TestARetryImportsVersionsOnlyIntoTheRestoredBucket(t *testing.T) {
	for name, c := range map[string]struct {
		keepSettings, replace bool
		versions              int
	}{
		"a bucket from the configuration": {false, false, 3},
		"a later bucket with the name":    {true, true, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.createBucket()
			s.backUpDamaged("bucket = [{ name = 'photos', volume = 'new', path = '/b', versioning = 'enabled' }]", c.keepSettings)
			if _, err := s.restore(s.Ctx, func(siteconfig.Change) {}); err == nil {
				t.Fatal("no file is lost")
			}
			if s.store.damaged = nil; c.replace {
				s.removeBucket()
				v, stateDir := s.volume("new"), "b/"+wire.BucketStateDir
				s.Check(v.Rename(stateDir, "aside")) // it would prevent the new bucket
				_, err := s.c.Admin().CreateBucket(s.Ctx, "photos", admin.BucketOptions{Volume: "new", Path: "/b", Versioning: true})
				s.Check(err)
				s.Check(v.Rename("aside", stateDir))
			}
			_, err := s.restore(s.Ctx, func(siteconfig.Change) {})
			s.Check(err)
			if info, err := s.c.Admin().Bucket(s.Ctx, "photos"); err != nil || int(info.Versions) != c.versions {
				t.Errorf("the bucket is %+v: %v; want %d old versions", info, err, c.versions)
			}
		})
	}
}

func TestARestoreThatCannotRecordItsLostFilesDoesNotForgetThem(t *testing.T) {
	s := newSite(t)
	s.createBucket()
	s.backUpDamaged("format = 1", true)
	const obstacle = lostDocuments + "key/000000"
	s.Check(s.c.PutDocuments(s.Ctx, ashlar.Document{Name: obstacle, Value: []byte("{}")}))
	expect := func(want string) {
		t.Helper()
		if result, err := s.restore(s.Ctx, func(siteconfig.Change) {}); result.Members[0].State != want {
			t.Fatalf("got %+v, %v; want the state %s", result.Members, err, want)
		}
	}
	expect(Failed)
	s.Check(state.Remove(s.Ctx, s.c, "", "", obstacle))
	expect(Incomplete)
	s.store.damaged = nil
	expect(Restored)
	if got, err := s.volume("new").ReadFile("b/key"); string(got) != "tuesday" {
		t.Errorf("the lost file has %q: %v", got, err)
	}
}

func TestAListOfAnyLengthReplacesTheEarlierListOfLostFiles(t *testing.T) {
	s := newSite(t)
	m := &memberRestore{Plan: &Plan{c: s.c}, member: repository.Member{Key: "key"}}
	for _, n := range []int{100_001, 1, 0} {
		s.Check(m.recordLost(s.Ctx, slices.Repeat([]stream.LostEntry{{Path: []byte("/f")}}, n)))
		if list, err := m.readLost(s.Ctx); err != nil || len(list.entries()) != n || (m.saved.Loss == "") != (n == 0) {
			t.Errorf("got %d of %d files and the summary %q: %v", len(list.entries()), n, m.saved.Loss, err)
		}
	}
}

func TestASiteThatRequiredEncryptionIsNotRestoredToPlainDisks(t *testing.T) {
	s := newSite(t)
	nodes, err := s.c.Admin().Nodes(s.Ctx)
	s.Check(err)
	storage, err := s.c.Admin().Encryption(s.Ctx, nodes)
	s.Check(err)
	s.backUpSite("encryption.required = true")
	for _, s.options.AcceptLoss = range []bool{false, true} {
		// The machine that runs the test may be encrypted.
		if _, err := NewPlan(s.Ctx, s.c, s.options); (err == nil) != (s.options.AcceptLoss || storage.Check() == nil) {
			t.Errorf("with AcceptLoss %t: %v", s.options.AcceptLoss, err)
		}
	}
}
