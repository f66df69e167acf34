package meta_test

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// tree lists every path there is, the root first.
func (w *world) tree() (dirs, files []string) {
	dirs = []string{"/"}
	for n := 0; n < len(dirs); n++ {
		lo, hi := key.Range64(key.KindCookie, w.At(dirs[n]))
		w.Mem.Scan(lo, hi, func(_, v []byte) bool {
			var l namespace.Listed
			_ = key.Decode(v, &l)
			p := strings.TrimSuffix(dirs[n], "/") + "/" + l.Name
			if l.Type == ashlar.TypeDir {
				dirs = append(dirs, p)
			} else {
				files = append(files, p)
			}
			return true
		})
	}
	return dirs, files
}

// quotaStep does one random thing to a tree with quotas.
func quotaStep(t *rapid.T, w *world) {
	dirs, files := w.tree()
	dir := func() ashlar.Inode { return w.At(rapid.SampledFrom(dirs).Draw(t, "directory")) }
	name := func() string { return rapid.SampledFrom([]string{"a", "b", "c", "d"}).Draw(t, "name") }
	file := func() ashlar.Inode {
		if len(files) == 0 {
			return w.Root
		}
		return w.At(rapid.SampledFrom(files).Draw(t, "file"))
	}
	var body wire.Message
	switch rapid.IntRange(0, 11).Draw(t, "operation") {
	case 0, 1:
		body = &wire.Make{Parent: dir(), Name: name(), Type: ashlar.TypeDir}
	case 2, 3:
		body = &wire.Make{Parent: dir(), Name: name(), Type: ashlar.TypeFile, Exclusive: true}
	case 4:
		body = &wire.Remove{Parent: dir(), Name: name(), Dir: rapid.Bool().Draw(t, "rmdir")}
	case 5, 6:
		flags := rapid.SampledFrom([]uint32{0, 0, wire.RenameExchange, wire.RenameWhiteout, wire.RenameAcrossQuotas, wire.RenameAcrossQuotas | wire.RenameExchange}).Draw(t, "flags")
		body = &wire.Rename{OldParent: dir(), OldName: name(), NewParent: dir(), NewName: name(), Flags: flags}
	case 7:
		body = &wire.Link{Inode: file(), Parent: dir(), Name: name()}
	case 8:
		body = &wire.Reserve{Inode: file(), Len: uint32(rapid.IntRange(1, 50).Draw(t, "length"))}
	case 9:
		body = &wire.SetQuota{Inode: dir(), Set: wire.QuotaRemove}
	case 10:
		body = &wire.SetQuota{
			Inode: dir(), Set: wire.QuotaBytes | wire.QuotaInodes,
			Bytes: uint64(rapid.IntRange(0, 200).Draw(t, "bytes")), Inodes: uint64(rapid.IntRange(0, 8).Draw(t, "inodes")),
		}
	default:
		if _, err := namespace.Recount(&w.Mem, rapid.IntRange(1, 3).Draw(t, "limit")); err != nil {
			t.Fatal(err)
		}
		w.Mem.Commit()
		return
	}
	if _, err := w.Do(body); ashlar.KindOf(err) == ashlar.Corrupt {
		t.Fatalf("%+v: %v", body, err)
	}
}

// Whatever is made, moved, linked and removed while quotas come and go: what they
// count is what there is, and in the end everything counts where it is.
func TestQuotasCountWhatThereIs(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newWorld(t)
		check := func() {
			if p := namespacetest.CheckInvariants(&w.Mem); len(p) > 0 {
				rt.Fatal(strings.Join(p, "\n"))
			}
		}
		for range rapid.IntRange(1, 80).Draw(rt, "steps") {
			quotaStep(rt, w)
			check()
		}
		for n, more := 0, true; more; n++ {
			var err error
			if more, err = namespace.Recount(&w.Mem, 2); err != nil || n > 10000 {
				rt.Fatal("counting does not end", err)
			}
			w.Mem.Commit()
		}
		check()
		if left := w.State("recount"); left != "" {
			rt.Fatal("left marked:\n" + left)
		}
	})
}

// Nothing grows beyond a limit that it was below, with files that grow by
// themselves, in batches, or by being moved there.
func TestNothingGrowsBeyondAQuota(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newWorld(t)
		do := func(body wire.Message) error { _, err := w.Do(body); return err }
		for _, d := range []string{"in", "out"} {
			if err := do(&wire.Make{Parent: w.Root, Name: d, Type: ashlar.TypeDir}); err != nil {
				rt.Fatal(err)
			}
		}
		if err := do(&wire.SetQuota{Inode: w.At("/in"), Set: wire.QuotaBytes | wire.QuotaInodes, Bytes: 100, Inodes: 5}); err != nil {
			rt.Fatal(err)
		}
		refused := 0
		for n := range rapid.IntRange(1, 60).Draw(rt, "steps") {
			d := rapid.SampledFrom([]string{"/in", "/out"}).Draw(rt, "where")
			_, files := w.tree()
			var body wire.Message = &wire.Make{Parent: w.At(d), Name: fmt.Sprint(n), Type: ashlar.TypeFile}
			if len(files) > 0 {
				f, size := w.Load(w.At(rapid.SampledFrom(files).Draw(rt, "file"))), uint64(rapid.IntRange(1, 70).Draw(rt, "size"))
				g := w.Load(w.At(rapid.SampledFrom(files).Draw(rt, "other")))
				commit := func(i *namespace.Inode) wire.Commit {
					return wire.Commit{Inode: i.Attr.Inode, Layer: i.Object.Layer, Gen: i.Object.Gen, Size: size}
				}
				switch rapid.IntRange(0, 4).Draw(rt, "operation") {
				case 0:
					c := commit(f)
					body = &c
				case 1:
					body = &wire.Commits{List: []wire.Commit{commit(f), commit(g)}}
				case 2:
					body = &wire.SetAttr{Inode: f.Attr.Inode, Valid: wire.SetSize, Size: f.Attr.Size + size}
				case 3:
					path, _ := namespace.Path(&w.Mem, f.Attr.Inode)
					dir, name := w.Split(path)
					body = &wire.Rename{OldParent: dir, OldName: name, NewParent: w.At(d), NewName: name}
				}
			}
			if ashlar.KindOf(do(body)) == ashlar.Quota {
				refused++
			}
			var q namespace.Quota
			if ok, err := key.Load(&w.Mem, key.Quota(key.VolumePartition, 1), &q); !ok || err != nil || q.Bytes > 100 || q.Inodes > 5 {
				rt.Fatalf("%+v, %v after %+v", q, err, body)
			}
		}
		if p := namespacetest.CheckInvariants(&w.Mem); len(p) > 0 {
			rt.Fatal(strings.Join(p, "\n"))
		}
	})
}
