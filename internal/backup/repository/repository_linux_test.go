package repository

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/google/go-cmp/cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

var update = flag.Bool("update", false, "create the sample in testdata if it does not exist")

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// records is a stream in memory.
type records struct {
	header stream.Header
	list   []stream.Record
	failAt int // number of records after which Send fails, or 0
	sent   int
}

func (s *records) Header() stream.Header { return s.header }

var errInterrupted = errors.New("interrupted")

func (s *records) Send(_ context.Context, start stream.Position, emit func(*stream.Record) error) error {
	for i, r := range s.list {
		if r.At.Item = uint64(i + 1); r.At.Before(start) {
			continue
		}
		if s.failAt != 0 && i == s.failAt {
			return errInterrupted
		}
		s.sent++
		if err := emit(&r); err != nil {
			return err
		}
	}
	return nil
}

// volume is a model of a volume with two directories. It records its changes as a stream.
type volume struct {
	random   *rand.Rand
	names    map[string]ashlar.Inode
	data     map[ashlar.Inode][]byte
	last     ashlar.Inode
	snapshot int
	changes  []stream.Record
}

var directories = map[string]ashlar.Inode{"a": 2, "b": 3}

func newVolume(seed uint64) *volume {
	v := &volume{random: rand.New(rand.NewPCG(seed, 0)), names: map[string]ashlar.Inode{}, data: map[ashlar.Inode][]byte{}, last: 3}
	for _, name := range []string{"a", "b"} {
		v.changes = append(v.changes, stream.Record{Kind: stream.Create, Dir: 1, Name: name, Inode: directories[name], Type: ashlar.TypeDir})
		v.attributes(directories[name], ashlar.TypeDir)
	}
	v.attributes(1, ashlar.TypeDir)
	return v
}

func (v *volume) attributes(ino ashlar.Inode, kind ashlar.FileType) {
	v.changes = append(v.changes, stream.Record{
		Kind: stream.Attributes, Inode: ino, Type: kind, Mode: 0o750, Nlink: 2, UID: uint32(os.Getuid()), GID: uint32(os.Getgid()), Mtime: int64(ino) * 1e9,
	})
}

func (v *volume) name(kind stream.Kind, path string, ino ashlar.Inode) {
	v.changes = append(v.changes, stream.Record{Kind: kind, Dir: directories[path[:1]], Name: path[2:], Inode: ino, Type: ashlar.TypeFile})
	if v.names[path] = ino; kind == stream.Unlink {
		delete(v.names, path)
	}
}

func (v *volume) write(ino ashlar.Inode, size int) {
	b := append(v.data[ino], make([]byte, size)...)[:size]
	v.data[ino] = b
	offset := v.random.IntN(size / 2)
	r := stream.Record{Kind: stream.Zero, Inode: ino, Offset: uint64(offset), Size: uint64(size / 2)}
	part := b[offset:][:size/2]
	if clear(part); v.random.IntN(4) > 0 {
		for i := range part {
			part[i] = byte(v.random.Uint32())
		}
		r.Kind, r.Data = stream.Data, slices.Clone(part)
	}
	v.changes = append(v.changes, stream.Record{Kind: stream.Resize, Inode: ino, Size: uint64(size)}, r)
	v.attributes(ino, ashlar.TypeFile)
}

func (v *volume) create(path string, size int) {
	v.last++
	v.name(stream.Create, path, v.last)
	v.write(v.last, size)
}

// change makes random changes and takes a snapshot.
func (v *volume) change(n int) *records {
	for range n {
		path := fmt.Sprintf("%c/secret \xff\n%d", 'a'+v.random.IntN(2), v.random.IntN(20))
		ino, exists := v.names[path]
		switch choice := v.random.IntN(3); {
		case exists && choice == 0:
			v.name(stream.Unlink, path, ino)
		case exists:
			v.write(ino, 2+v.random.IntN(20000))
		case choice == 0 && len(v.names) > 0:
			v.name(stream.Link, path, v.names[slices.Min(slices.Collect(maps.Keys(v.names)))])
		default:
			v.create(path, 2+v.random.IntN(20000))
		}
	}
	snapshot := func(n int) stream.Snapshot {
		return stream.Snapshot{ID: fmt.Sprint(n), Name: fmt.Sprint("s", n), Created: time.Unix(1e9+int64(n), 0).UTC()}
	}
	s := &records{header: stream.Header{Source: "source", Name: "main", Root: 1, To: snapshot(v.snapshot + 1)}, list: v.changes}
	if v.snapshot > 0 {
		s.header.From = snapshot(v.snapshot)
	}
	v.snapshot, v.changes = v.snapshot+1, nil
	return s
}

func (v *volume) contents() map[string]string {
	out := map[string]string{}
	for path, ino := range v.names {
		out[path] = fmt.Sprintf("750 %d %s", ino, sumOf(v.data[ino]))
	}
	return out
}

// countingStore counts the bytes that are read.
type countingStore struct {
	store.Store
	read, requests atomic.Int64
}

func (s *countingStore) Read(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	b, err := s.Store.Read(ctx, name, offset, length)
	s.read.Add(int64(len(b)))
	s.requests.Add(1)
	return b, err
}

type fixture struct {
	*testing.T
	store *countingStore
	repo  *Repository
	key   *age.X25519Identity
}

func newFixture(t *testing.T) *fixture {
	key, err := age.GenerateX25519Identity()
	check(t, err)
	s := &countingStore{Store: new(store.Memory)}
	return &fixture{t, s, Open(s, "job"), key}
}

func (f *fixture) options() WriteOptions {
	return WriteOptions{Recipients: []string{f.key.Recipient().String()}, SegmentData: 50000}
}

func (f *fixture) write(s stream.Source) Backup {
	f.Helper()
	b, err := f.repo.Write(f.Context(), s, f.options())
	check(f, err)
	return b
}

// writeVersion1 stores a backup in format version 1, which has no copies of the indexes and the manifest.
func (f *fixture) writeVersion1(s stream.Source) Backup {
	f.Helper()
	b := f.write(s)
	check(f, f.repo.deleteObjects(f.Context(), f.objects(indexSuffix)))
	f.replaceManifest(b.ID, func(m *manifest) {
		m.Version = 1
		for i := range m.Segments {
			m.Segments[i].IndexCopy = false
		}
	})
	return b
}

func (f *fixture) restore(id, path string) (map[string]string, error) {
	r, err := f.repo.Read(f.Context(), id, ReadOptions{Identities: []age.Identity{f.key}, Path: path})
	if err != nil {
		return nil, err
	}
	defer func() { check(f, r.Close()) }()
	dir, out := f.TempDir(), map[string]string{}
	if _, err := stream.RestoreDirectory(f.Context(), r, dir, stream.RestoreOptions{}); err != nil {
		return nil, err
	}
	return out, filepath.Walk(dir, func(p string, info fs.FileInfo, err error) error {
		if err != nil || info.IsDir() {
			return err
		}
		b, err := os.ReadFile(p)
		out[p[len(dir)+1:]] = fmt.Sprintf("%o %d %s", info.Mode(), info.ModTime().Unix(), sumOf(b))
		return err
	})
}

func (f *fixture) wantRestore(id, path string, want map[string]string) {
	f.Helper()
	got, err := f.restore(id, path)
	check(f, err)
	if diff := cmp.Diff(want, got); diff != "" {
		f.Fatal(diff)
	}
}

func (f *fixture) objects(suffix string) (names []string) {
	all, err := f.store.List(f.Context(), "")
	check(f, err)
	for _, o := range all {
		if strings.HasSuffix(o.Name, suffix) {
			names = append(names, o.Name)
		}
	}
	return names
}

func TestEveryBackupOfAChainRestoresItsSnapshot(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	want := map[string]map[string]string{}
	for range 4 {
		want[f.write(v.change(60)).ID] = v.contents()
	}
	for id, contents := range want {
		f.wantRestore(id, "", contents)
	}
	for _, name := range f.objects("") {
		b, err := f.store.Read(t.Context(), name, 0, store.ToEnd)
		check(t, err)
		if bytes.Contains(b, []byte("secret")) {
			t.Errorf("%s shows a file name", name)
		}
	}
}

func TestAnInterruptedBackupResumes(t *testing.T) {
	f, v := newFixture(t), newVolume(2)
	s := v.change(200)
	s.failAt = len(s.list) * 3 / 4
	if _, err := f.repo.Write(t.Context(), s, f.options()); !errors.Is(err, errInterrupted) {
		t.Fatal(err)
	}
	if list, err := f.repo.List(t.Context()); err != nil || len(list) != 0 {
		t.Fatalf("an incomplete backup is listed: %v, %v", list, err)
	}
	s.failAt, s.sent = 0, 0
	f.wantRestore(f.write(s).ID, "", v.contents())
	if s.sent > len(s.list)/2 {
		t.Errorf("the second run sent %d of %d records", s.sent, len(s.list))
	}
}

func TestOnlyTheLossOfASegmentThatAManifestNamesEndsAChain(t *testing.T) {
	f, v := newFixture(t), newVolume(2)
	v.fill("a/file", 1000)
	s := v.change(0)
	interrupted := Open(hookedStore{f.store, func(name string) error {
		if strings.HasSuffix(name, manifestSuffix) {
			return errInterrupted
		}
		return nil
	}}, "job")
	if _, err := interrupted.Write(t.Context(), s, f.options()); !errors.Is(err, errInterrupted) {
		t.Fatal(err)
	}
	leftover := f.objects(segmentSuffix)[0]
	b := f.write(s)
	for wantDamage := range 2 {
		name := leftover
		if wantDamage > 0 {
			name = f.objects(segmentSuffix)[0]
		}
		check(t, f.store.Delete(t.Context(), name))
		_, damage, err := f.repo.ListAndCheck(t.Context(), b.Source)
		check(t, err)
		if base, err := f.repo.Base(t.Context(), b.Recipients); err != nil || len(damage) != wantDamage || (base == nil) != (wantDamage > 0) {
			t.Fatalf("without %s: damage %v, base %v, %v", name, damage, base, err)
		}
	}
}

func TestTwoWritersOfOneBackupLeaveOneIntactBackup(t *testing.T) {
	f, v := newFixture(t), newVolume(3)
	first := v.change(100)
	second, seen := *first, 0
	b := f.write(stream.Observe(first, func(*stream.Record) {
		if seen++; seen == len(first.list)/2 {
			f.write(&second)
		}
	}))
	if list, err := f.repo.List(t.Context()); err != nil || len(list) != 1 {
		t.Fatal(list, err)
	}
	f.wantRestore(b.ID, "", v.contents())
}

func TestADamagedOrMissingObjectIsNamed(t *testing.T) {
	for _, suffix := range []string{segmentSuffix, manifestSuffix} {
		for _, missing := range []bool{false, true} {
			f, v := newFixture(t), newVolume(4)
			f.writeVersion1(v.change(30))
			name, last := f.objects(suffix)[0], f.writeVersion1(v.change(1))
			if found, err := f.repo.Verify(t.Context(), VerifyOptions{Identities: []age.Identity{f.key}}); err != nil || found != nil {
				t.Fatal(found, err)
			}
			b, err := f.store.Read(t.Context(), name, 0, store.ToEnd)
			check(t, errors.Join(err, f.store.Delete(t.Context(), name)))
			if !missing {
				b[len(b)-2] ^= 1
				check(t, f.store.Create(t.Context(), name, b))
			} else if suffix == manifestSuffix {
				name = filepath.Dir(name) + "/*" + suffix
			}
			if found, err := f.repo.Verify(t.Context(), VerifyOptions{}); err != nil || len(found) != 1 || found[0].Object != name {
				t.Errorf("verify of %s: %v, %v", name, found, err)
			}
			if _, err := f.restore(last.ID, ""); !errors.Is(err, ashlar.Corrupt) || !strings.Contains(err.Error(), name) {
				t.Errorf("restore without %s: %v", name, err)
			}
			if base, err := f.repo.Base(t.Context(), last.Recipients); missing && (err != nil || base != nil) {
				t.Errorf("a chain without %s is continued: %v", name, err)
			}
		}
	}
}

func TestAFailedRestoreNamesTheNewestBackupBeforeTheDamage(t *testing.T) {
	for _, suffix := range []string{segmentSuffix, manifestSuffix} {
		f, v := newFixture(t), newVolume(4)
		f.writeVersion1(v.change(30))
		before, want := f.writeVersion1(v.change(1)), v.contents()
		victim := f.writeVersion1(v.change(1))
		f.writeVersion1(v.change(1))
		last, names := f.writeVersion1(v.change(1)), f.objects(suffix)
		name := names[slices.IndexFunc(names, func(name string) bool { return strings.Contains(name, victim.ID) })]
		b, err := f.store.Read(t.Context(), name, 0, store.ToEnd)
		check(t, errors.Join(err, f.store.Delete(t.Context(), name)))
		b[len(b)-2] ^= 1
		check(t, f.store.Create(t.Context(), name, b))
		if _, err := f.restore(last.ID, "/a"); !errors.Is(err, ashlar.Corrupt) || !strings.HasSuffix(cmderr.Hint(err), "--backup "+before.ID) {
			t.Errorf("%v: %s", err, cmderr.Hint(err))
		}
		f.wantRestore(before.ID, "", want)
	}
}

func TestOneFileIsRestoredByRangedReads(t *testing.T) {
	f, v := newFixture(t), newVolume(5)
	for i := range 40 {
		v.create(fmt.Sprint("a/", i), 1<<20)
	}
	b, err := f.repo.Write(t.Context(), v.change(0), WriteOptions{Recipients: f.options().Recipients})
	check(t, err)
	f.wantRestore(b.ID, "/a/7", map[string]string{"7": v.contents()["a/7"]})
	if uint64(f.store.read.Load()) > b.Stored/5 {
		t.Errorf("read %d of %d bytes", f.store.read.Load(), b.Stored)
	}
}

func TestADamagedNewestManifestIsNotPassedOver(t *testing.T) {
	f, v := newFixture(t), newVolume(4)
	first := f.write(v.change(30))
	last := f.write(v.change(1))
	if id, err := f.repo.Newest(t.Context()); id != last.ID || err != nil {
		t.Fatal(id, err)
	}
	name := f.objects(manifestSuffix)[1]
	check(t, errors.Join(f.store.Delete(t.Context(), name), f.store.Create(t.Context(), name, []byte("{"))))
	if id, err := f.repo.Newest(t.Context()); id != first.ID || !errors.Is(err, ashlar.Corrupt) || !strings.Contains(err.Error(), name) {
		t.Error(id, err)
	}
}

func TestAMistypedKeyIsReportedAndNotQuoted(t *testing.T) {
	pair := newFixture(t).key
	key, public := pair.String(), pair.Recipient().String()
	wrong := map[string]string{public: "a public key", strings.Repeat("text ", 9): "has no key"}
	for i := range key {
		wrong[key[:i]+key[i+1:]], wrong[key[:i]+"B"+key[i+1:]] = "line 2 is incomplete or mistyped", "line 2 is incomplete or mistyped"
	}
	for text, want := range wrong {
		if _, err := ParseIdentities([]byte("# comment\n" + text)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), text[20:30]) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestAKeyFromAPasswordManagerIsRead(t *testing.T) {
	key, retired := newFixture(t).key, newFixture(t).key
	file := fmt.Sprintf("# created: today\n# public key: %s\n%s\n", key.Recipient(), key)
	for _, text := range []string{
		"Backup key of site A\r\n" + file, strings.ReplaceAll(file, "\n", " "), strings.ReplaceAll(file, "\n", ""),
		`password: "` + key.String() + `"`, file + "# " + retired.String(),
	} {
		if keys, err := ParseIdentities([]byte(text)); err != nil || len(keys) != 1 || fmt.Sprint(keys[0]) != key.String() {
			t.Errorf("%q: %d keys: %v", text, len(keys), err)
		}
	}
}

func FuzzAKeyFileGivesAKeyOrAnError(f *testing.F) {
	f.Add([]byte("title\n# AGE-SECRET-KEY-1QQ age1"))
	f.Fuzz(func(t *testing.T, text []byte) {
		if keys, err := ParseIdentities(text); (err == nil) == (len(keys) == 0) {
			t.Errorf("%d keys: %v", len(keys), err)
		}
	})
}

func TestAnotherKeyCannotRestore(t *testing.T) {
	f := newFixture(t)
	b := f.write(newVolume(6).change(5))
	f.key = newFixture(t).key
	if _, err := f.restore(b.ID, ""); !errors.Is(err, ashlar.Auth) {
		t.Fatal(err)
	}
}

func TestLargeIncrementsStartAChainAndPruneDeletesWholeChains(t *testing.T) {
	f, v := newFixture(t), newVolume(7)
	full := f.write(v.change(20))
	if base, err := f.repo.Base(t.Context(), full.Recipients); err != nil || base == nil || base.ID != full.ID {
		t.Fatal(base, err)
	}
	increment := f.write(v.change(100))
	if base, err := f.repo.Base(t.Context(), full.Recipients); err != nil || base != nil {
		t.Fatal(base, err)
	}
	other := newVolume(8)
	other.snapshot = 5
	s := other.change(5)
	s.header.From = stream.Snapshot{}
	newest := f.write(s)
	if deleted, err := f.repo.Prune(t.Context(), PruneOptions{Keep: func(b Backup) bool { return b.ID == increment.ID }}); err != nil || deleted != nil {
		t.Fatal(deleted, err)
	}
	if deleted, err := f.repo.Prune(t.Context(), PruneOptions{Keep: func(Backup) bool { return false }}); err != nil || len(deleted) != 2 {
		t.Fatal(deleted, err)
	}
	for _, name := range f.objects("") {
		if !strings.Contains(name, newest.ID) {
			t.Errorf("%s is left", name)
		}
	}
	f.wantRestore(newest.ID, "", other.contents())
}

func TestTheStoredSampleRestores(t *testing.T) {
	const dir, keyFile = "testdata/version1", "testdata/version1.key"
	f, v := newFixture(t), newVolume(9)
	v.create("a/one", 100)
	v.create("b/two", 200)
	streams := []*records{v.change(0)}
	v.name(stream.Link, "b/three", v.names["a/one"])
	v.name(stream.Unlink, "b/two", v.names["b/two"])
	streams = append(streams, v.change(0))
	location, err := filepath.Abs(dir)
	check(t, err)
	f.store.Store, err = store.Open(store.Config{Location: location}, "")
	check(t, err)
	if _, err := os.Stat(keyFile); err != nil && *update {
		check(t, errors.Join(os.MkdirAll(dir, 0o755), store.Prepare(t.Context(), f.store.Store), os.WriteFile(keyFile, []byte(f.key.String()), 0o600)))
		f.write(streams[0])
		f.write(streams[1])
	}
	key, err := os.ReadFile(keyFile)
	check(t, err)
	f.key, err = age.ParseX25519Identity(string(key))
	check(t, err)
	list, err := f.repo.List(t.Context())
	if err != nil || len(list) != 2 {
		t.Fatal(list, err)
	}
	f.wantRestore(list[1].ID, "", v.contents())
}

func FuzzAnIndexLocatesDataInsideItsBlocks(f *testing.F) {
	key, err := age.GenerateX25519Identity()
	check(f, err)
	b := &segmentBuilder{recipients: []age.Recipient{key.Recipient()}}
	for _, r := range newVolume(1).change(5).list {
		check(f, b.add(&r))
	}
	s, data, err := b.finish()
	check(f, err)
	index, err := decrypt("seed", data[s.IndexOffset:], []age.Identity{key})
	check(f, err)
	f.Add(index)
	f.Fuzz(func(t *testing.T, index []byte) {
		ends := map[uint32]uint64{}
		blocks, err := decodeIndex("index", index, func(r *stream.Record, at location) error {
			if r.Kind == stream.Data {
				ends[at.block] = uint64(at.offset) + r.Size
			}
			return nil
		})
		for block, end := range ends {
			if err == nil && end > uint64(blocks[block].plain) {
				t.Fatalf("data ends at %d in a block of %d bytes", end, blocks[block].plain)
			}
		}
	})
}

func TestThePrefixOfAJobIsNotTakenForAnEmptyStore(t *testing.T) {
	s := new(store.Memory)
	check(t, s.Create(t.Context(), "backup/sum"+manifestSuffix, nil))
	if jobs, err := Jobs(t.Context(), s); !errors.Is(err, ashlar.Invalid) {
		t.Error(jobs, err)
	}
}
