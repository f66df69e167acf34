package shardstore

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"flag"
	"math/rand/v2"
	"os"
	"path"
	"reflect"
	"slices"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/crashtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var update = flag.Bool("update", false, "rewrite the golden files")

var testSlot = Slot{Set: 0xabc, Pool: 3, Code: wire.Code{Data: 2, Parity: 1}, Position: 1}

// testStore is a store that records the failure of its disk.
type testStore struct {
	*Store
	failure error
}

func newMem(t testing.TB) *vfs.Mem {
	mem := vfs.NewMem()
	must(t, vfs.MakeDir(mem, "/d"))
	return mem
}

func openStore(t testing.TB, fsys vfs.FS) *testStore {
	s := new(testStore)
	s.Store = New(Config{
		FS: fsys, Dir: "/d", Cluster: ashlar.ClusterID{1},
		Reserve: func(uint64) error { return nil }, Enable: func() error { return nil },
		GiveUp: func(err error) { s.failure = err }, Failed: func() error { return s.failure },
	})
	must(t, s.Recover())
	return s
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// testShard is a shard of three pages whose content follows from its nonce.
type testShard struct {
	id   wire.StripeID
	data []byte
	info *wire.ShardInfo
}

func newShard(group ashlar.PGID, nonce uint64) testShard {
	sh := testShard{id: wire.StripeID{Set: testSlot.Set, Group: group, Epoch: 9, Nonce: nonce, Code: testSlot.Code, ShardSize: 3 * pageSize}}
	sh.data = make([]byte, sh.id.ShardSize)
	rand.NewChaCha8([32]byte{byte(nonce)}).Read(sh.data[:2*pageSize])
	sh.info = &wire.ShardInfo{
		Chunk: wire.ChunkKey{Layer: 5, Index: 6}, ChunkSize: 1 << 20, End: 24000, Origin: wire.Origin{Owner: 7, Mode: 0o644, Hint: "v:/file"},
		Hashes: [][32]byte{{1}, sha256.Sum256(sh.data), {3}}, Layout: []byte{0x3f, 0, 0, 0},
	}
	return sh
}

func (sh testShard) path() string {
	return path.Join("/d", DirName, testSlot.String(), groupName(sh.id.Group), fileName(wire.ShardEntry{Stripe: sh.id}))
}

func (s *testStore) put(sh testShard, lost ...int) error {
	w, err := s.Create(testSlot, sh.id)
	if err != nil {
		return err
	}
	defer w.Close()
	if err := w.Write(sh.data[:pageSize], lost); err != nil {
		return err
	}
	if err := w.Write(sh.data[pageSize:], nil); err != nil {
		return err
	}
	return w.Seal(sh.info)
}

// state returns "absent", "live", "retired", or what is wrong with a shard.
func (s *testStore) state(want testShard) string {
	sh, err := s.Open(want.id, testSlot.Position)
	if errors.Is(err, ashlar.NotExist) {
		return "absent"
	} else if err != nil {
		return err.Error()
	}
	defer sh.Close()
	got, err := sh.Read(0, make([]byte, len(want.data)))
	info, _ := sh.Info()
	switch {
	case err != nil || len(got.Bad) > 0 || !bytes.Equal(got.Data, want.data) || !reflect.DeepEqual(info, want.info):
		return "damaged"
	case sh.RetiredAt != 0:
		return "retired"
	}
	return "live"
}

func TestShardFilesKeepTheirFormat(t *testing.T) {
	mem, sh := newMem(t), newShard(4, 1)
	s := openStore(t, mem)
	must(t, s.put(sh))
	must(t, s.SetScrubCursor(sh.id))
	restored := newMem(t)
	for golden, name := range map[string]string{
		"testdata/shard-v1": "/d/shards/0000000000000abc.3.2.1.1/00000004/0000000000000009.0000000000000001.00003000",
		"testdata/scrub-v1": "/d/shards/scrub",
	} {
		f, err := mem.Open(name)
		must(t, err)
		got := make([]byte, 1<<20)
		n, _ := f.ReadAt(got, 0)
		if *update {
			must(t, os.WriteFile(golden, got[:n], 0o644))
		}
		want, err := os.ReadFile(golden)
		if must(t, err); !bytes.Equal(got[:n], want) {
			t.Errorf("%s differs from %s", name, golden)
		}
		must(t, restored.MkdirAll(path.Dir(name)))
		must(t, vfs.ReplaceFile(restored, name, want))
	}
	if s := openStore(t, restored); s.state(sh) != "live" || s.ScrubCursor() != sh.id {
		t.Errorf("the golden shard is %s, and the cursor is %v", s.state(sh), s.ScrubCursor())
	}
}

func TestAPowerLossAtAnyStepKeepsEveryAcknowledgedState(t *testing.T) { // I-8
	a, b := newShard(4, 1), newShard(5, 2)
	for seed := range crashtest.Seeds(t, 4) {
		allowed := map[*testShard][]string{&a: {"absent"}, &b: {"absent"}}
		disk := crashtest.New(newMem(t), seed, func(clone *vfs.Mem, at string) {
			s := openStore(t, clone)
			for sh, states := range allowed {
				if got := s.state(*sh); !slices.Contains(states, got) {
					t.Errorf("seed %d, before %s: shard %d is %s, want one of %v", seed, at, sh.id.Nonce, got, states)
				}
			}
			if names, _ := clone.List("/d/shards/tmp"); len(names) > 0 {
				t.Errorf("seed %d, before %s: temporary files remain: %v", seed, at, names)
			}
		})
		s := openStore(t, disk)
		step := func(sh *testShard, state string, do func() error) {
			disk.Do(func() { allowed[sh] = append(allowed[sh], state) })
			must(t, do())
			disk.Do(func() { allowed[sh] = []string{state} })
		}
		change := func(action wire.ShardAction) func() error {
			return func() error { return s.Change(action, []wire.StripeID{a.id}, 100) }
		}
		step(&a, "live", func() error { return s.put(a) })
		step(&b, "live", func() error { return s.put(b) })
		step(&a, "live", func() error { return s.put(a) })
		step(&a, "live", change(wire.ShardRemove))
		step(&a, "retired", change(wire.ShardRetire))
		step(&a, "retired", func() error { return s.put(a) })
		step(&a, "live", change(wire.ShardReinstate))
		step(&a, "retired", change(wire.ShardRetire))
		step(&a, "absent", change(wire.ShardRemove))
		step(&a, "live", func() error { return s.put(a) })
		must(t, s.SetScrubCursor(a.id))
		if n, _ := disk.Steps(); n < 40 {
			t.Errorf("the test covers only %d steps", n)
		}
	}
}

func TestAShardFoundAfterAKillIsDurableAfterSync(t *testing.T) {
	sh, found := newShard(4, 1), 0
	disk := crashtest.NewKill(newMem(t), 1, func(left *vfs.Mem, at string) {
		s := openStore(t, left)
		if s.state(sh) == "absent" {
			return
		}
		found++
		must(t, s.Holdings()[0].Sync())
		if got := openStore(t, left.CrashClone(nil)).state(sh); got != "live" {
			t.Errorf("killed before %s: the shard is %s after a power loss", at, got)
		}
	})
	if must(t, openStore(t, disk).put(sh)); found == 0 {
		t.Error("no kill came between the rename and its sync")
	}
}

func TestAShardInTheDirectoriesOfAKilledProcessIsDurable(t *testing.T) {
	sh := newShard(4, 2)
	disk := crashtest.NewKill(newMem(t), 1, func(left *vfs.Mem, at string) {
		must(t, openStore(t, left).put(sh))
		if got := openStore(t, left.CrashClone(nil)).state(sh); got != "live" {
			t.Errorf("killed before %s: the next shard is %s after a power loss", at, got)
		}
	})
	must(t, openStore(t, disk).put(newShard(4, 1)))
}

func TestReadsNameExactlyTheDamagedPages(t *testing.T) {
	sh := newShard(4, 1)
	for name, c := range map[string]struct {
		off        int64
		unreadable bool
		bad        []uint32
		noInfo     bool
	}{
		"flipped header":        {off: 70, noInfo: true},
		"unreadable header":     {off: 0, unreadable: true, noInfo: true},
		"flipped data":          {off: 2*pageSize + 9, bad: []uint32{1}},
		"unreadable zeros":      {off: 3 * pageSize, unreadable: true, bad: []uint32{2}},
		"flipped checksum":      {off: 4 * pageSize, bad: []uint32{0}},
		"flipped layout":        {off: 4*pageSize + 13, noInfo: true},
		"unreadable whole tail": {off: 4 * pageSize, unreadable: true, bad: []uint32{0, 1, 2}, noInfo: true},
	} {
		mem := newMem(t)
		s := openStore(t, mem)
		must(t, s.put(sh))
		if c.unreadable {
			must(t, mem.MakeUnreadable(sh.path(), c.off))
		} else {
			must(t, mem.Overwrite(sh.path(), []byte{0xa5, 0x5a}, c.off))
		}
		f, err := s.Open(sh.id, testSlot.Position)
		must(t, err)
		got, err := f.Read(0, make([]byte, len(sh.data)))
		must(t, err)
		_, infoErr := f.Info()
		damaged, err := f.Verify(s.Ready)
		if !slices.Equal(got.Bad, c.bad) || errors.Is(infoErr, ashlar.Corrupt) != c.noInfo || damaged == 0 || err != nil || s.failure != nil {
			t.Errorf("%s: bad pages %v, description %v, %d damaged, error %v, disk %v", name, got.Bad, infoErr, damaged, err, s.failure)
		}
	}
}

func TestTheFileOfAnotherShardDoesNotVerify(t *testing.T) {
	mem, a, b := newMem(t), newShard(4, 1), newShard(4, 2)
	s := openStore(t, mem)
	must(t, s.put(a))
	must(t, mem.Rename(a.path(), b.path()))
	f, err := s.Open(b.id, testSlot.Position)
	must(t, err)
	if damaged, _ := f.Verify(s.Ready); damaged != 4 {
		t.Errorf("%d pages are damaged, want the header and all 3 of the data", damaged)
	}
}

func TestOnlyFailedWritesAndSyncsFailTheDisk(t *testing.T) { // I-8
	for name, c := range map[string]struct {
		inject errfs.Injector
		want   ashlar.Kind
		fails  bool
	}{
		"full":            {errfs.ErrnoAt(errfs.Write, "/d", 2, syscall.ENOSPC), ashlar.NoSpace, false},
		"write":           {errfs.ErrnoAt(errfs.Write, "/d", 2, syscall.EIO), ashlar.IO, true},
		"sync":            {errfs.ErrnoAt(errfs.Sync, "/d", 1, syscall.ENOSPC), ashlar.IO, true},
		"directory sync":  {errfs.ErrnoAt(errfs.SyncDir, "/d", 1, syscall.EIO), ashlar.IO, true},
		"flipped data":    {errfs.FlipAt(errfs.Write, "/d", 2), ashlar.Corrupt, false},
		"flipped trailer": {errfs.FlipAt(errfs.Write, "/d", 3), ashlar.Corrupt, false},
		"read":            {errfs.ErrnoFrom(errfs.Read, "/d", 1, syscall.EIO), ashlar.Corrupt, false},
	} {
		mem, sh := newMem(t), newShard(4, 1)
		s := openStore(t, errfs.Wrap(mem, c.inject))
		err := s.put(sh)
		temps, _ := mem.List("/d/shards/tmp")
		if state := openStore(t, mem).state(sh); ashlar.KindOf(err) != c.want || (s.failure != nil) != c.fails || state != "absent" || len(temps) > 0 {
			t.Errorf("%s: error %v, disk %v, the shard is %s, temporary files %v", name, err, s.failure, state, temps)
		}
	}
}

func TestSealRefusesDataThatDoesNotMatchItsHash(t *testing.T) {
	s, sh := openStore(t, newMem(t)), newShard(4, 1)
	sh.data[0] ^= 1
	if err := s.put(sh); !errors.Is(err, ashlar.Corrupt) || s.state(sh) != "absent" {
		t.Errorf("got %v, and the shard is %s", err, s.state(sh))
	}
}

func TestAWholeShardReplacesAPartialOne(t *testing.T) {
	s, sh := openStore(t, newMem(t)), newShard(4, 1)
	for _, lost := range [][]int{{0}, nil} {
		must(t, s.put(sh, lost...))
		got, _, err := s.List(Query{Limit: 9})
		if must(t, err); len(got) != 1 || got[0].Partial != (lost != nil) || (s.state(sh) == "damaged") != (lost != nil) {
			t.Errorf("with the lost pages %v, the shard is %s and the files are %v", lost, s.state(sh), got)
		}
	}
}

func TestListsAndTotalsFollowTheFiles(t *testing.T) {
	mem := newMem(t)
	s := openStore(t, mem)
	var ids []wire.StripeID
	for i := range uint64(7) {
		sh := newShard(ashlar.PGID(1+i/3), i)
		must(t, s.put(sh))
		ids = append(ids, sh.id)
	}
	must(t, s.Change(wire.ShardRetire, ids[2:4], 77))
	want := Totals{Stored: true, Counted: true, Shards: 5, Bytes: 5 * 3 * pageSize, RetiredBytes: 2 * 3 * pageSize}
	if got := s.Holdings()[0].Totals(); got != want {
		t.Errorf("totals %+v, want %+v", got, want)
	}
	s = openStore(t, mem)
	h := s.Holdings()[0]
	if got := h.Totals(); !got.Stored || got.Counted {
		t.Errorf("totals before the count: %+v", got)
	}
	if must(t, h.Count(func() bool { return true })); h.Totals() != want {
		t.Errorf("totals after the count: %+v, want %+v", h.Totals(), want)
	}
	var listed []wire.StripeID
	for q, more := (Query{Limit: 2}), true; more; q.After = listed[len(listed)-1] {
		var page []wire.ShardEntry
		page, more, _ = s.List(q)
		for _, e := range page {
			listed = append(listed, e.Stripe)
		}
	}
	if group, _, _ := s.List(Query{Group: 2, Limit: 9}); !slices.Equal(listed, ids) || len(group) != 3 || group[0].RetiredAt != 77 {
		t.Errorf("listed %v, and %v of group 2", listed, group)
	}
	must(t, s.Change(wire.ShardRetire, ids, 78))
	must(t, s.Change(wire.ShardRemove, ids, 79))
	if names, _ := mem.List("/d/shards"); h.Totals() != (Totals{Counted: true}) || len(names) > 0 {
		t.Errorf("after the removal of all shards: totals %+v, files %v", h.Totals(), names)
	}
}

func TestDropDeletesOnlyWhatIsAllowed(t *testing.T) {
	s, a, b := openStore(t, newMem(t)), newShard(4, 1), newShard(5, 2)
	must(t, errors.Join(s.put(a), s.put(b)))
	h := s.Holdings()[0]
	must(t, errors.Join(h.Drop(4, func() bool { return true }), h.Drop(5, func() bool { return false })))
	if s.state(a) != "absent" || s.state(b) != "live" {
		t.Errorf("the shards are %s and %s", s.state(a), s.state(b))
	}
}

func FuzzShardFile(f *testing.F) {
	golden, err := os.ReadFile("testdata/shard-v1")
	must(f, err)
	sh := newShard(4, 1)
	f.Add(golden, path.Base(sh.path())+".partial.deleted-5")
	f.Add(golden[:100], testSlot.String())
	f.Fuzz(func(t *testing.T, content []byte, name string) {
		if e, ok := parseFile(testSlot, 4, name); ok && fileName(e) != name {
			t.Errorf("%q parses as %v", name, e)
		}
		if slot, ok := parseSlot(name); ok && slot.String() != name {
			t.Errorf("%q parses as %v", name, slot)
		}
		mem := newMem(t)
		must(t, mem.MkdirAll(path.Dir(sh.path())))
		must(t, vfs.ReplaceFile(mem, sh.path(), content))
		if state := openStore(t, mem).state(sh); (state == "live") != bytes.HasPrefix(content, golden) {
			t.Errorf("the shard is %s", state)
		}
	})
}
