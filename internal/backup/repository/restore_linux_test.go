package repository

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// hookedStore calls a function before each request for an object.
type hookedStore struct {
	store.Store
	before func(name string) error
}

func (s hookedStore) Read(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if err := s.before(name); err != nil {
		return nil, err
	}
	return s.Store.Read(ctx, name, offset, length)
}

func (s hookedStore) Create(ctx context.Context, name string, data []byte) error {
	if err := s.before(name); err != nil {
		return err
	}
	return s.Store.Create(ctx, name, data)
}

// fill creates a file with random contents.
func (v *volume) fill(path string, size int) {
	v.last++
	v.name(stream.Create, path, v.last)
	v.changes[len(v.changes)-1].Size, v.data[v.last] = uint64(size), make([]byte, size)
	v.overwrite(v.last, 0, size)
	v.attributes(v.last, ashlar.TypeFile)
}

func (v *volume) overwrite(ino ashlar.Inode, offset, size int) {
	for part := range slices.Chunk(v.data[ino][offset:][:size], stream.DataMax) {
		_, _ = rand.NewChaCha8([32]byte{byte(v.random.Uint32()), byte(v.random.Uint32())}).Read(part)
		v.changes = append(v.changes, stream.Record{Kind: stream.Data, Inode: ino, Offset: uint64(offset), Size: uint64(len(part)), Data: slices.Clone(part)})
		offset += len(part)
	}
}

func (f *fixture) writeWith(s stream.Source, segmentData uint64) Backup {
	f.Helper()
	b, err := f.repo.Write(f.Context(), s, WriteOptions{Recipients: f.options().Recipients, SegmentData: segmentData})
	check(f, err)
	return b
}

func (f *fixture) open(path string) *Reader {
	f.Helper()
	r, err := f.repo.Read(f.Context(), "", ReadOptions{Identities: []age.Identity{f.key}, Path: path})
	check(f, err)
	f.Cleanup(func() { check(f, r.Close()) })
	return r
}

// flip damages a byte of an object, and returns a function that repairs it.
func (f *fixture) flip(name string, offset int) (repair func()) {
	b, err := f.store.Read(f.Context(), name, 0, store.ToEnd)
	check(f, errors.Join(err, f.store.Delete(f.Context(), name)))
	b[offset] ^= 1
	check(f, f.store.Create(f.Context(), name, b))
	return func() { f.flip(name, offset) }
}

// wantFiles compares a directory with a volume. The lost files must be absent, and nothing else but their intact parts may exist.
func (f *fixture) wantFiles(dir string, v *volume, lost []stream.LostFile) {
	f.Helper()
	expected := len(v.names) - len(lost)
	for path, ino := range v.names {
		got, err := os.ReadFile(filepath.Join(dir, path))
		if i := slices.IndexFunc(lost, func(l stream.LostFile) bool { return string(l.Path) == "/"+path }); i < 0 {
			if err != nil || !bytes.Equal(got, v.data[ino]) {
				f.Errorf("%q differs: %v", path, err)
			}
		} else if err == nil {
			f.Errorf("the lost file %q exists", path)
		} else if lost[i].Salvaged != "" {
			expected++
		}
	}
	check(f, filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			expected--
		}
		return err
	}))
	if expected != 0 {
		f.Errorf("the target has %d files too many", -expected)
	}
}

func TestDamagedDataCostsOnlyItsFile(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	for i := range 3 {
		v.fill(fmt.Sprint("a/", i), 3<<20)
	}
	v.name(stream.Link, "b/link", v.names["a/1"])
	f.writeWith(v.change(0), 0)
	f.flip(f.objects(segmentSuffix)[0], 9<<19)
	dir := t.TempDir()
	result, err := stream.RestoreDirectory(t.Context(), f.open(""), dir, stream.RestoreOptions{})
	if err == nil || len(result.Lost) != 2 || result.Lost[0].Path != "/a/1" || result.Lost[1].Path != "/b/link" {
		t.Fatal(result, err)
	}
	f.wantFiles(dir, v, result.Lost)
	want := slices.Clone(v.data[v.names["a/1"]])
	clear(want[1<<20 : 2<<20])
	if got, err := os.ReadFile(dir + string(result.Lost[0].Salvaged)); !bytes.Equal(got, want) {
		t.Errorf("the intact parts differ: %v", err)
	}
}

func TestADamagedBlockCostsAtMost256Files(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	for i := range 300 {
		v.fill(fmt.Sprint("a/", i), 10)
	}
	f.writeWith(v.change(0), 0)
	f.flip(f.objects(segmentSuffix)[0], 1000)
	dir := t.TempDir()
	result, err := stream.RestoreDirectory(t.Context(), f.open(""), dir, stream.RestoreOptions{})
	if err == nil || len(result.Lost) != 256 {
		t.Fatalf("%d files are lost: %v", len(result.Lost), err)
	}
	f.wantFiles(dir, v, result.Lost)
}

func TestAMissingSegmentCostsOnlyItsFiles(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	for i := range 6 {
		v.fill(fmt.Sprint("a/", i), 1000)
	}
	f.writeWith(v.change(0), 2000)
	for _, name := range f.objects(segmentSuffix)[:2] { // at most one segment has no data
		check(t, f.store.Delete(t.Context(), name))
	}
	dir := t.TempDir()
	result, err := stream.RestoreDirectory(t.Context(), f.open(""), dir, stream.RestoreOptions{})
	if err == nil || len(result.Lost) != 2 && len(result.Lost) != 4 {
		t.Fatal(result, err)
	}
	f.wantFiles(dir, v, result.Lost)
}

func TestAVerificationNamesADamagedIndexCopy(t *testing.T) {
	f := newFixture(t)
	f.writeWith(newVolume(1).change(3), 0)
	name := f.objects(indexSuffix)[0]
	f.flip(name, 0)
	if found, err := f.repo.Verify(t.Context(), VerifyOptions{}); err != nil || len(found) != 1 || found[0].Object != name {
		t.Error(found, err)
	}
}

// failingSource fails after a number of data bytes.
type failingSource struct {
	stream.Source
	bytes int
}

func (s *failingSource) Send(ctx context.Context, start stream.Position, emit func(*stream.Record) error) error {
	return s.Source.Send(ctx, start, func(r *stream.Record) error {
		if s.bytes -= len(r.Data); s.bytes < 0 {
			return errInterrupted
		}
		return emit(r)
	})
}

func TestAnInterruptedRestoreResumesWithinAFileAndRemembersLostFiles(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	v.fill("a/damaged", 1<<20)
	v.fill("a/small", 1<<20)
	v.fill("a/deleted", 1<<20)
	v.fill("a/large", 6<<20)
	v.name(stream.Link, "b/link", v.names["a/small"])
	f.writeWith(v.change(0), 0)
	f.flip(f.objects(segmentSuffix)[0], 1000)
	dir, src := t.TempDir(), f.open("")
	if _, err := stream.RestoreDirectory(t.Context(), &failingSource{src, 6 << 20}, dir, stream.RestoreOptions{}); !errors.Is(err, errInterrupted) {
		t.Fatal(err)
	}
	for _, src := range []*Reader{src, f.open("/a")} {
		if _, err := stream.RestoreDirectory(t.Context(), src, dir, stream.RestoreOptions{}); !errors.Is(err, ashlar.NotEmpty) || !strings.HasSuffix(cmderr.Hint(err), "--resume") {
			t.Fatal(err, cmderr.Hint(err))
		}
	}
	check(t, os.Remove(dir+"/a/deleted"))
	f.store.read.Store(0)
	result, err := stream.RestoreDirectory(t.Context(), src, dir, stream.RestoreOptions{Resume: true})
	if err == nil || len(result.Lost) != 2 || result.Lost[0].Path != "/a/damaged" || result.Lost[1].Path != "/a/deleted" {
		t.Fatal(result, err)
	}
	f.wantFiles(dir, v, result.Lost)
	if read := f.store.read.Load(); read > 3<<20 {
		t.Errorf("the resumed restore read %d bytes", read)
	}
}

func TestARestoreReplacesTheFilesAfterItsLastCheckpoint(t *testing.T) {
	f, v := newFixture(t), newVolume(2)
	f.write(v.change(40))
	f.write(v.change(40))
	src := f.open("")
	for kept := range 3 {
		dir := t.TempDir()
		if _, err := stream.RestoreDirectory(t.Context(), &failingSource{src, 60000}, dir, stream.RestoreOptions{CheckpointEvery: time.Hour}); !errors.Is(err, errInterrupted) {
			t.Fatal(err)
		}
		journals, err := filepath.Glob(dir + "/.ashlar-restore-*")
		check(t, errors.Join(err, os.Truncate(journals[0], int64(kept*10)))) // as a crash tears it
		_, err = stream.RestoreDirectory(t.Context(), src, dir, stream.RestoreOptions{Resume: true})
		check(t, err)
		f.wantFiles(dir, v, nil)
	}
}

func TestTheRestoreOfAnImageToAFileResumes(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	v.changes, v.data[0] = []stream.Record{{Kind: stream.Resize, Size: 6 << 20}}, make([]byte, 6<<20)
	v.overwrite(0, 0, 5<<20)
	s := v.change(0)
	s.header.Image, s.header.Root, s.header.Size = true, 0, 6<<20
	f.writeWith(s, 0)
	dir, src := t.TempDir(), f.open("")
	for _, want := range []error{errInterrupted, nil} {
		if _, err := stream.RestoreRawFile(t.Context(), &failingSource{src, 3 << 20}, dir+"/raw"); !errors.Is(err, want) {
			t.Fatal(err)
		}
	}
	v.names = map[string]ashlar.Inode{"raw": 0}
	f.wantFiles(dir, v, nil)
}

func TestARestoreFetchesEachBlockOnceAndNoOverwrittenBlock(t *testing.T) {
	const size = 4 << 10
	f, v := newFixture(t), newVolume(1)
	v.fill("a/rewritten", 1<<20)
	f.writeWith(v.change(0), 0)
	v.overwrite(v.names["a/rewritten"], 0, 1<<20)
	f.writeWith(v.change(0), 0)
	for i := range readsAtOnce + 4 { // each increment has one block with a file of each directory
		v.fill(fmt.Sprint("a/", i), size)
		v.fill(fmt.Sprint("b/", i), size)
		f.writeWith(v.change(0), 0)
	}
	dir, src := t.TempDir(), f.open("")
	f.store.requests.Store(0)
	_, err := stream.RestoreDirectory(t.Context(), src, dir, stream.RestoreOptions{})
	check(t, err)
	f.wantFiles(dir, v, nil)
	if got := f.store.requests.Load(); got != 1+readsAtOnce+4 {
		t.Errorf("the restore made %d requests", got)
	}
}

// together returns a hook that holds the first n requests for segments until all of them have begun.
func together(n int) func(string) error {
	var mu sync.Mutex
	all := make(chan struct{})
	return func(name string) error {
		if strings.HasSuffix(name, segmentSuffix) {
			mu.Lock()
			if n--; n == 0 {
				close(all)
			}
			mu.Unlock()
			<-all
		}
		return nil
	}
}

func TestBackupsAndRestoresHaveSeveralRequestsInFlight(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	for i := range 8 {
		v.fill(fmt.Sprint("a/", i), 1000)
	}
	hooked := &hookedStore{f.store, together(uploadsAtOnce)}
	f.repo = Open(hooked, "job")
	f.writeWith(v.change(0), 1000)
	hooked.before = together(8)
	src := f.open("")
	hooked.before = together(8)
	check(t, src.Send(t.Context(), stream.Position{}, func(*stream.Record) error { return nil }))
}

func TestABackupHoldsTwoSegmentsWhileItsStoreIsSlow(t *testing.T) {
	newFixture(t).write(newVolume(1).change(1)) // the shared compressor must not belong to the bubble
	synctest.Test(t, func(t *testing.T) {
		f, v, proceed := newFixture(t), newVolume(1), make(chan struct{})
		for i := range 8 {
			v.fill(fmt.Sprint("a/", i), 1000)
		}
		f.repo = Open(hookedStore{f.store, func(string) error { <-proceed; return nil }}, "job")
		var held uint64
		go func() {
			defer close(proceed)
			if synctest.Wait(); held != 2000 {
				t.Errorf("the backup holds %d bytes", held)
			}
		}()
		o := f.options()
		o.SegmentData, o.Progress = 1000, func(p Progress) { held = p.Bytes }
		_, err := f.repo.Write(t.Context(), v.change(0), o)
		check(t, err)
	})
}

func TestAnUnreadableManifestBlocksOnlyTheBackupsThatNeedIt(t *testing.T) {
	for _, cause := range []error{syscall.EIO, errInterrupted} {
		f, v := newFixture(t), newVolume(1)
		old := f.write(v.change(5))
		v = newVolume(2)
		v.snapshot = 1
		newer := f.write(v.later(0, true))
		f.repo = Open(hookedStore{f.store, func(name string) error {
			if strings.Contains(name, old.ID) {
				return cause
			}
			return nil
		}}, "job")
		f.wantRestore(newer.ID, "", v.contents())
		if _, err := f.restore(old.ID, ""); err == nil {
			t.Error("the unreadable backup was restored")
		}
		// Only an error of the medium is damage. After another error, the manifest may be intact and newer.
		if _, err := f.repo.Write(t.Context(), v.change(1), f.options()); (err == nil) != (cause == syscall.EIO) {
			t.Errorf("a backup after %v: %v", cause, err)
		}
	}
}

func TestTheRequestsOfABackupDoNotGrowAndItStillFindsDamage(t *testing.T) {
	f, v, cache := newFixture(t), newVolume(1), new(Cache)
	const backups = 3 * rereadsPerBackup
	for i := range backups {
		f.store.requests.Store(0)
		f.repo = Open(cache.ForBackup(f.store), "job")
		f.write(v.change(1))
		if got := f.store.requests.Load(); got > rereadsPerBackup {
			t.Fatalf("backup %d read %d objects", i, got)
		}
	}
	f.flip(f.objects(manifestSuffix)[0], 0)
	f.flip(f.objects(manifestCopySuffix)[0], 0)
	found := false
	for range backups / rereadsPerBackup {
		_, damage, err := Open(cache.ForBackup(f.store), "job").ListWithDamage(t.Context())
		check(t, err)
		found = found || len(damage) > 0
	}
	if !found {
		t.Error("the cache hides a damaged manifest")
	}
}

func TestClonesAndLaterChangesRestoreAsTheyWere(t *testing.T) {
	f, v := newFixture(t), newVolume(3)
	v.fill("a/0", 5000)
	for round := range 6 {
		for i := range 12 {
			source := 4 + ashlar.Inode(v.random.IntN(int(v.last-3)))
			size := len(v.data[source])
			switch offset := v.random.IntN(size); v.random.IntN(4) {
			case 0:
				v.last++
				v.name(stream.Create, fmt.Sprint("b/", round, "-", i), v.last)
				v.changes[len(v.changes)-1].Size, v.data[v.last] = uint64(size), slices.Clone(v.data[source])
				v.changes = append(v.changes, stream.Record{Kind: stream.Clone, Inode: v.last, Source: source, Size: uint64(size)})
				v.attributes(v.last, ashlar.TypeFile)
			case 1:
				v.write(source, 2+v.random.IntN(8000))
			default:
				v.overwrite(source, offset, 1+v.random.IntN(min(size-offset, 900)))
			}
		}
		f.wantRestore(f.write(v.change(0)).ID, "", v.contents())
	}
}

func TestACloneFromTheOlderSnapshotIgnoresTheChangesOfItsOwnBackup(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	v.fill("a/original", 100)
	f.write(v.change(0))
	original, old := v.last, slices.Clone(v.data[v.last])
	v.overwrite(original, 0, 100)
	v.fill("a/clone", 100)
	v.changes, v.data[v.last] = append(v.changes, stream.Record{Kind: stream.Clone, Inode: v.last, Source: original, Older: true, Size: 100}), old
	f.wantRestore(f.write(v.change(0)).ID, "", v.contents())
}

func TestABackupHasVersion2AndListsItsUnreadableData(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	v.fill("a/file", 100)
	first, file := f.write(v.change(0)), v.last
	v.changes = append(v.changes, stream.Record{Kind: stream.Unreadable, Inode: file, Offset: 10, Size: 20})
	v.fill("a/clone", 100)
	v.changes = append(v.changes, stream.Record{Kind: stream.Clone, Inode: v.last, Source: file, Size: 100})
	second := f.write(v.change(0))
	if want := []stream.Range{{Inode: file, Offset: 10, Size: 20}, {Inode: v.last, Offset: 10, Size: 20}}; !slices.Equal(second.Unreadable, want) {
		t.Errorf("unreadable: %v", second.Unreadable)
	}
	c, err := f.repo.load(t.Context())
	check(t, err)
	if a, b := c.manifests[first.ID].Version, c.manifests[second.ID].Version; a != 2 || b != 2 {
		t.Errorf("the versions are %d and %d", a, b)
	}
	if result, err := stream.RestoreDirectory(t.Context(), f.open(""), t.TempDir(), stream.RestoreOptions{}); err == nil || len(result.Lost) != 2 {
		t.Error(result, err)
	}
}

func TestFindRefusesMoreMatchesThanItsLimit(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	v.fill("a/one.txt", 10)
	v.fill("a/two.txt", 10)
	f.write(v.change(0))
	for limit, want := range map[int]ashlar.Kind{1: ashlar.TooBig, 2: ashlar.Other} {
		found, err := f.repo.Find(t.Context(), FindOptions{Identities: []age.Identity{f.key}, Pattern: "*.txt", Limit: limit})
		if ashlar.KindOf(err) != want || (err == nil) != (len(found) == 2) {
			t.Errorf("limit %d: found %d versions: %v", limit, len(found), err)
		}
	}
}

func TestFindNamesTheNewestBackupOfEachVersion(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	var ids []string
	backUp := func() { ids = append(ids, f.write(v.change(0)).ID) }
	v.fill("a/Plan [1].odt", 10)
	v.fill("b/plan.txt", 20)
	backUp()
	backUp()
	v.write(v.names["b/plan.txt"], 30)
	v.name(stream.Unlink, "a/Plan [1].odt", v.names["a/Plan [1].odt"])
	backUp()
	v.changes = append(v.changes,
		stream.Record{Kind: stream.Unlink, Dir: 1, Name: "b", Inode: 3, Type: ashlar.TypeDir},
		stream.Record{Kind: stream.Link, Dir: 2, Name: "moved", Inode: 3, Type: ashlar.TypeDir})
	backUp()
	backUp()
	for pattern, want := range map[string]string{
		"PLAN*":        "/a/Plan [1].odt 10 1,/a/moved/plan.txt 30 4,/b/plan.txt 20 1,/b/plan.txt 30 2,",
		"plan [1].odt": "/a/Plan [1].odt 10 1,",
		"moved/*":      "/a/moved/plan.txt 30 4,",
		"/moved/*":     "",
		"/b/":          "/b 0 2,",
	} {
		found, err := f.repo.Find(t.Context(), FindOptions{Identities: []age.Identity{f.key}, Pattern: pattern})
		got := ""
		for _, x := range found {
			got += fmt.Sprint(x.Path, " ", x.Size, " ", slices.Index(ids, x.Backup), ",")
		}
		if err != nil || got != want {
			t.Errorf("%s: %s: %v", pattern, got, err)
		}
	}
}

func TestScatteredOverwritesEndAChainBeforeARestoreDownloadsTooMuch(t *testing.T) {
	const size, piece = 4 << 20, 4 << 10
	f, v := newFixture(t), newVolume(1)
	v.fill("a/disk", size)
	base, increments := new(f.writeWith(v.change(0), 0)), 0
	for ; base != nil; increments++ {
		for offset := increments * piece; offset < size; offset += 7 * piece {
			v.overwrite(v.last, offset, piece)
			v.changes[len(v.changes)-1].Replaced = piece
		}
		f.writeWith(v.change(0), 0)
		f.store.read.Store(0)
		check(t, f.open("").Send(t.Context(), stream.Position{}, func(*stream.Record) error { return nil }))
		if read := f.store.read.Load(); read > size*3/2 {
			t.Fatalf("after %d increments, a restore of %d bytes downloads %d", increments+1, size, read)
		}
		var err error
		base, err = f.repo.Base(t.Context(), base.Recipients)
		check(t, err)
	}
	if increments != 3 {
		t.Errorf("the chain ended after %d increments", increments)
	}
}

func TestNewDataAndDeletedClonesDoNotEndAChain(t *testing.T) {
	const size = 2 << 20
	f, v := newFixture(t), newVolume(1)
	v.fill("a/original", size)
	original := v.last
	v.fill("a/clone", 0)
	v.changes = append(v.changes, stream.Record{Kind: stream.Clone, Inode: v.last, Source: original, Size: size})
	full := f.writeWith(v.change(0), 0)
	v.name(stream.Unlink, "a/clone", v.last)
	v.changes[0].Replaced = size
	f.writeWith(v.change(0), 0)
	v.fill("a/new", size*3/4)
	f.writeWith(v.change(0), 0)
	if base, err := f.repo.Base(t.Context(), full.Recipients); err != nil || base == nil {
		t.Error(base, err)
	}
}

func TestWalkSortsByPath(t *testing.T) {
	f, v := newFixture(t), newVolume(1)
	v.fill("a/2", 1)
	v.fill("a/1", 1)
	v.changes = append(v.changes, stream.Record{Kind: stream.Link, Dir: 1, Name: "a.txt", Inode: v.last, Type: ashlar.TypeFile})
	f.write(v.change(0))
	for result, want := range map[error]string{nil: "/a /a.txt /a/1 /a/2 /b ", fs.SkipDir: "/a /a.txt /b "} {
		got := ""
		check(t, f.open("").Walk(t.Context(), "/", func(file File) error {
			got += file.Path + " "
			return result
		}))
		if got != want {
			t.Error(got)
		}
	}
}
