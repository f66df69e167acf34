package chunkstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

func contentOf(t *testing.T, m *vfs.Mem, name string) []byte {
	t.Helper()
	b, err := readWhole(m, name, journalMax)
	must(t, err)
	return b
}

// lastFrame returns where the last frame of a journal begins.
func lastFrame(b []byte) int {
	last := journalStart
	for at := last; ; {
		_, _, n := decodeFrame(b[at:], binary.LittleEndian.Uint32(b[64:]))
		if n == 0 {
			return last
		}
		last, at = at, at+n
	}
}

// versions are contents of one file: now, earlier in this opening, in the previous opening, and
// on another disk.
type versions struct{ now, earlier, previous, foreign []byte }

// fileDamage returns damaged contents for any small file. Nil stands for a deleted file.
func (v versions) fileDamage() map[string][]byte {
	flipped := bytes.Clone(v.now)
	flipped[98] ^= 1
	return map[string][]byte{
		"deleted": nil, "empty": {}, "zeroed": make([]byte, len(v.now)), "flipped": flipped,
		"earlier": v.earlier, "previous opening": v.previous, "another disk's": v.foreign,
	}
}

func (v versions) journalDamage() map[string][]byte {
	damage, last := v.fileDamage(), lastFrame(v.now)
	damage["last frame truncated"] = v.now[:last]
	damage["last frame zeroed"] = append(bytes.Clone(v.now[:last]), make([]byte, len(v.now)-last)...)
	return damage
}

// changedDisk opens a disk for the second time, changes it twice, and kills its process. It
// returns the versions of one of its files.
func changedDisk(t *testing.T, name string, change func(d *Disk, i int)) (m *vfs.Mem, v versions) {
	t.Helper()
	other := vfs.NewMem()
	must(t, memDisk(t, other).Close())
	v.foreign = contentOf(t, other, name)
	m = vfs.NewMem()
	must(t, memDisk(t, m).Close())
	v.previous = contentOf(t, m, name)
	d := openIn(t, m, "/d")
	change(d, 0)
	v.earlier = contentOf(t, m, name)
	change(d, 1)
	must(t, d.Abandon())
	v.now = contentOf(t, m, name)
	return m, v
}

// withContent returns a copy of a disk in which a file has other content, or is deleted.
func withContent(t *testing.T, m *vfs.Mem, name string, b []byte) *vfs.Mem {
	t.Helper()
	if m = m.KillClone(); b == nil {
		must(t, m.Remove(name))
	} else {
		must(t, vfs.ReplaceFile(m, name, b))
	}
	return m
}

func freeze(t *testing.T) func(*Disk, int) {
	return func(d *Disk, i int) {
		must(t, d.SetGroup(GroupRecord{Config: ashlar.Group{ID: 1, Epoch: ashlar.Epoch(7 + i)}}))
		must(t, d.Freeze(1, ashlar.LayerID(10+i), 2, []ashlar.LayerID{ashlar.LayerID(11 + i)}))
	}
}

func TestDamageToOneGroupsFileLosesNoRecord(t *testing.T) {
	for _, name := range []string{"/d/groups", "/d/groups.mirror"} {
		m, v := changedDisk(t, name, freeze(t))
		for what, b := range v.journalDamage() {
			t.Run(name+" "+what, func(t *testing.T) {
				m := withContent(t, m.CrashClone(nil), name, b)
				d := openIn(t, m, "/d")
				defer d.Close()
				r, _ := d.Group(1)
				if s, _ := d.Stacked(1, 12); r.Config.Epoch != 8 || d.Generation(1, 11) != 2 || s.Parent != 11 {
					t.Errorf("epoch %d, generation %d, parent %d", r.Config.Epoch, d.Generation(1, 11), s.Parent)
				}
				if !bytes.Equal(contentOf(t, m, "/d/groups"), contentOf(t, m, "/d/groups.mirror")) {
					t.Error("the damaged file was not restored")
				}
			})
		}
	}
}

// An older release writes no stamp, and leaves the mirror as it is.
func TestAMirrorIsIgnoredAfterADowngrade(t *testing.T) {
	m, v := changedDisk(t, "/d/groups.mirror", freeze(t))
	d := openIn(t, m, "/d")
	freeze(t)(d, 2)
	must(t, d.Close())
	unstamped := contentOf(t, m, "/d/groups")
	clear(unstamped[stampOff:stampEnd])
	m = withContent(t, withContent(t, m, "/d/groups.mirror", v.now), "/d/groups", unstamped)

	_, err := Open(Config{FS: withContent(t, m, "/d/groups", []byte{}), Dir: "/d", Cluster: testCluster})
	if !errors.Is(err, ashlar.Corrupt) {
		t.Errorf("a damaged journal with an outdated mirror: got %v, want a refusal", err)
	}
	d = openIn(t, m, "/d")
	defer d.Close()
	if r, _ := d.Group(1); r.Config.Epoch != 9 {
		t.Errorf("epoch %d, want that of the older release's journal", r.Config.Epoch)
	}
}

func TestADiskOpensWithoutSpaceForMirrors(t *testing.T) {
	m, _ := changedDisk(t, "/d/groups", freeze(t))
	d := openIn(t, errfs.Wrap(m, func(op errfs.Op) error {
		if strings.Contains(op.Path, MirrorSuffix) && op.Kind&errfs.Write != 0 {
			return syscall.ENOSPC
		}
		return nil
	}), "/d")
	defer d.Close()
	freeze(t)(d, 2)
	names, err := m.List("/d")
	if must(t, err); strings.Contains(strings.Join(names, " "), MirrorSuffix) {
		t.Errorf("an outdated mirror is left: %q", names)
	}
}

func TestLostMarksMakeChunksSuspect(t *testing.T) {
	keys := []Key{{1, 5, 0}, {1, 5 + 4*markGrain, 0}}
	m, v := changedDisk(t, "/d/marks", func(d *Disk, i int) {
		put(t, d, keys[i], "x")
		must(t, d.marks.j.waitAll())
	})
	for what, b := range v.journalDamage() {
		d := openIn(t, withContent(t, m, "/d/marks", b), "/d")
		if !d.IsSuspect(keys[1]) {
			t.Errorf("%s: a chunk that was not synced is not suspect", what)
		}
		must(t, d.Close())
	}
}

func TestDamageToOneIdentityFileLosesNothing(t *testing.T) {
	for _, name := range []string{"/d/disk", "/d/disk.mirror"} {
		var want identity
		m, v := changedDisk(t, name, func(d *Disk, _ int) {
			must(t, errors.Join(d.BeginLife(), d.LifeKnown()))
			want = d.id
		})
		for what, b := range v.fileDamage() {
			d := openIn(t, withContent(t, m, name, b), "/d")
			if d.UUID() != want.uuid || d.Life() != want.life || d.Owner() != want.owner+1 {
				t.Errorf("%s %s: got %+v after %+v", name, what, d.id, want)
			}
			must(t, d.Close())
		}
	}
}

func FuzzStamp(f *testing.F) {
	b := make([]byte, stampEnd)
	stamp{opening: 2, rewrite: 3}.encode(b)
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		s, ok := decodeStamp(b)
		if !ok || s == (stamp{}) {
			return
		}
		again := bytes.Clone(b)
		if s.encode(again); !bytes.Equal(again, b) {
			t.Errorf("%+v is encoded as %x, and was read from %x", s, again, b)
		}
	})
}
