package file_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// BenchmarkUnderLeases changes names and attributes in a directory that is leased to
// this client alone: what a change costs its maker, without what the masters do later.
func BenchmarkUnderLeases(b *testing.B) {
	const (
		batch = 1000     // fewer than may wait
		many  = 64 << 10 // names that are used: they are remembered when nothing has them any more
	)
	for _, x := range []struct {
		name string
		made bool // the files are there before
		do   func(fs *file.FS, ino ashlar.Inode, name string) error
	}{
		{"create", false, func(fs *file.FS, _ ashlar.Inode, name string) error {
			_, err := fs.Make(ctx, root, &wire.Make{Parent: fs.Root(), Name: name, Type: ashlar.TypeFile, Mode: 0o644, Exclusive: true})
			return err
		}},
		{"chmod", true, func(fs *file.FS, ino ashlar.Inode, _ string) error {
			_, err := fs.SetAttr(ctx, root, &wire.SetAttr{Inode: ino, Valid: wire.SetMode, Mode: 0o600})
			return err
		}},
		{"rename", true, func(fs *file.FS, _ ashlar.Inode, name string) error {
			_, _, err := fs.Rename(ctx, root, &wire.Rename{OldParent: fs.Root(), OldName: name, NewParent: fs.Root(), NewName: "to" + name})
			return err
		}},
		{"unlink", true, func(fs *file.FS, _ ashlar.Inode, name string) error {
			_, err := fs.Remove(ctx, root, fs.Root(), name, false)
			return err
		}},
	} {
		b.Run(x.name, func(b *testing.B) {
			c := filetest.New()
			fs, cl := buffering(b, c)
			var sending sync.Mutex // held while it is measured what the changes cost here
			cl.SetFault(func(op string) error {
				if op == "Journal" {
					sending.Lock()
					defer sending.Unlock()
				}
				return nil
			})
			b.ReportAllocs()
			b.ResetTimer()
			for n := 0; n < b.N; n += batch {
				b.StopTimer()
				names, inos := make([]string, min(batch, b.N-n)), make([]ashlar.Inode, min(batch, b.N-n))
				for k := range names {
					names[k] = fmt.Sprint("f", (n+k)%many)
					if !x.made {
						continue
					}
					a, err := fs.Make(ctx, root, &wire.Make{Parent: fs.Root(), Name: names[k], Type: ashlar.TypeFile, Mode: 0o644, Exclusive: true})
					ok(b, err)
					inos[k] = a.Inode
				}
				ok(b, fs.SyncNames(ctx))
				journals := c.Count("Journal")
				sending.Lock()
				b.StartTimer()
				for k, name := range names {
					if err := x.do(fs, inos[k], name); err != nil {
						b.Fatal(err)
					}
				}
				b.StopTimer()
				sending.Unlock()
				ok(b, fs.SyncNames(ctx))
				if c.Count("Journal") == journals {
					b.Fatal(errors.New("the leader made the changes"))
				}
				for _, name := range names { // the directory stays small
					for _, s := range []string{name, "to" + name} {
						if _, err := fs.Lookup(ctx, root, fs.Root(), s); err == nil {
							_, err = fs.Remove(ctx, root, fs.Root(), s, false)
							ok(b, err)
						}
					}
				}
				ok(b, fs.SyncNames(ctx))
				b.StartTimer()
			}
		})
	}
}

// BenchmarkOpenFile opens, reads, writes and closes a file that is leased to this client.
func BenchmarkOpenFile(b *testing.B) {
	fs, _ := buffering(b, filetest.New())
	h, _, err := fs.Create(ctx, root, &wire.Make{Parent: fs.Root(), Name: "f", Mode: 0o644}, file.Write)
	ok(b, err)
	p := make([]byte, 4096)
	ok(b, h.WriteAt(ctx, p, 0))
	ok(b, h.Sync(ctx, false))
	ok(b, h.Close(ctx))
	ino := h.Inode()
	h, err = fs.Open(ctx, root, ino, file.Read|file.Write)
	ok(b, err)
	b.Run("open", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			h, err := fs.Open(ctx, root, ino, file.Read)
			ok(b, err)
			ok(b, h.Close(ctx))
		}
	})
	b.Run("read", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			_, err := h.ReadAt(ctx, p, 0)
			ok(b, err)
		}
	})
	b.Run("write", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			ok(b, h.WriteAt(ctx, p, 0))
		}
	})
	ok(b, h.Close(ctx))
}
