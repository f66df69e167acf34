package nfs

import (
	"bytes"
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
)

func cloneOp(from, to stateID, fromOff, off, n uint64) op { return opOf(71, from, to, fromOff, off, n) }

// RFC 7862, 15.13.
func TestAWholeFileIsClonedWithoutACopy(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	from, f := p.open(p.at(), "f", "o")
	to, g := p.open(p.at(), "g", "o")
	data := strings.Repeat("0123456", 100_000)
	p.try("write", ok, f, writeOp(from, 0, unstable, data), putFH(g), writeOp(to, 0, unstable, "old"))
	p.try("clone", ok, f, saveFH, putFH(g), cloneOp(from, to, 0, 0, 0))
	if writes, _ := s.here.c.Requests(); writes != 2 {
		t.Errorf("%d writes, want those of the client", writes)
	}
	s.here.c.PowerLoss()
	p.wantAttr(g, attrSize, uint64(len(data)))
	p.try("write on", ok, f, writeOp(from, 0, fileSync, "f"), putFH(g), writeOp(to, 1, fileSync, "g"))
	if read(t, s.mount, "f") != "f"+data[1:] || read(t, s.mount, "g") != "0g"+data[2:] {
		t.Error("the two are not each what was written to it")
	}

	// Who has the target open elsewhere sees the data, too.
	h, err := s.mount.Open(t.Context(), superuser, s.inode("g"), file.Read)
	if err != nil {
		t.Fatal(err)
	}
	p.try("clone again", ok, f, saveFH, putFH(g), cloneOp(from, to, 0, 0, 0))
	b := make([]byte, 3)
	if _, err := h.ReadAt(t.Context(), b, 0); err != nil || string(b) != "f12" {
		t.Errorf("a mount reads %q, %v", b, err)
	}
}

func TestRangesAreCloned(t *testing.T) {
	const k = cloneBlock
	block := func(s string) string { return strings.Repeat(s, k) }
	s := newSetting(t)
	s.write("f", block("a")+block("b")+"end")
	s.write("g", block("x")+block("y"))
	p := s.client("one", 0)
	dir, f, g := p.at(), p.at("f"), p.at("g")
	for _, x := range []struct {
		what            string
		from, to        []byte
		fromOff, off, n uint64
		want            status
	}{
		{"a block", f, g, k, 0, k, ok},
		{"the end", f, g, 2 * k, 3 * k, 0, ok},
		{"more than there is", g, f, 0, 0, 5 * k, errInval},
		{"within a file", f, f, 0, k, k, ok},
		{"over itself", g, g, 0, k, 2 * k, errInval},
		{"from within a block", f, g, 1, 0, k, errInval},
		{"into a block", f, g, 0, 1, k, errInval},
		{"a part of a block", f, g, 0, 4 * k, 1, errInval},
		{"the end into the middle", f, g, 2 * k, 0, 3, errInval},
		{"too far", f, g, 0, 1<<64 - k, k, errFBig},
		{"of a directory", dir, g, 0, 0, 0, errWrongType},
		{"into a directory", f, dir, 0, 0, 0, errWrongType},
	} {
		p.try(x.what, x.want, x.from, saveFH, putFH(x.to), cloneOp(anonymous, anonymous, x.fromOff, x.off, x.n))
	}
	s.client("two", 7).try("into another's", errAccess, f, saveFH, putFH(g), cloneOp(anonymous, anonymous, 0, 0, k))
	s.here.c.PowerLoss()
	if read(t, s.mount, "f") != block("a")+block("a")+"end" || read(t, s.mount, "g") != block("b")+block("y")+block("\x00")+"end" {
		t.Error("the files have other data")
	}
	p.try("more than is copied at once", errInval, f, setOp(bitsOf(attrSize), uint64(1<<30)), saveFH, putFH(g), cloneOp(anonymous, anonymous, k, 0, 0))
}

// RFC 7862.
func TestOperationsOnDataAreRefusedByClause(t *testing.T) {
	s := newSetting(t)
	s.write("f", "data")
	p := s.client("one", 0)
	dir, f := p.at(), p.at("f")
	p.try("15.1: ALLOCATE in a directory", errWrongType, dir, rangeOp(59, anonymous, 0, 1))
	p.try("15.2: COPY of a directory", errWrongType, dir, saveFH, putFH(f), copyOp(anonymous, anonymous, 0, 0, 0))
	p.try("15.2: COPY within a file", errInval, f, saveFH, copyOp(anonymous, anonymous, 0, 4, 0))
	p.try("15.2: COPY of no file", errNoFileHandle, f, copyOp(anonymous, anonymous, 0, 0, 0))
	p.try("15.11: SEEK for something else", errUnionNotSupp, f, opOf(69, anonymous, uint64(0), 2))
	p.try("15.11: SEEK beyond the end", errNXIO, f, opOf(69, anonymous, ^uint64(0), 0))
}

func TestSeekAndCopyKnowWhatAMountHasAppended(t *testing.T) {
	s := newSetting(t)
	p := s.client("one", 0)
	from, f := p.open(p.at(), "f", "o")
	to, g := p.open(p.at(), "g", "o")
	h, err := s.mount.Open(t.Context(), superuser, s.inode("f"), file.Write)
	if err != nil {
		t.Fatal(err)
	}
	for _, ops := range [][]op{{opOf(69, from, uint64(2), 0)}, {saveFH, putFH(g), copyOp(from, to, 0, 0, 0)}} {
		if _, err := h.Append(t.Context(), []byte("more"), 0); err != nil {
			t.Fatal(err)
		}
		p.try("after an append", ok, f, ops...)
	}
	if got := read(t, s.mount, "g"); got != "moremore" {
		t.Errorf("the copy is %q", got)
	}
}

// Two gateways clone two files into each other, and write them. Nobody waits for ever, or reads a part of a clone.
func TestClonesAreAtomic(t *testing.T) {
	const size = 512 << 10
	s := newSetting(t)
	s.write("f", strings.Repeat("f", size))
	s.write("g", strings.Repeat("g", size))
	inos, ctx := []ashlar.Inode{s.inode("f"), s.inode("g")}, t.Context()
	var all sync.WaitGroup
	for k, fs := range []*file.FS{s.here.fs, s.here.fs, s.mount, s.mount} {
		all.Go(func() {
			p := make([]byte, size)
			for range 10 {
				src, err := fs.Open(ctx, superuser, inos[k%2], file.Read|file.Write)
				dst, err2 := fs.Open(ctx, superuser, inos[1-k%2], file.Read|file.Write)
				if err = errors.Join(err, err2); err == nil {
					err = errors.Join(src.WriteAt(ctx, bytes.Repeat([]byte{byte(1 + k)}, size), 0), dst.CloneFrom(ctx, src, 0, 0, 0))
					_, err2 = src.ReadAt(ctx, p, 0)
					err = errors.Join(err, err2, src.Close(ctx), dst.Close(ctx))
				}
				if same := bytes.Count(p, p[:1]); err != nil || p[0] == 0 || same != size {
					t.Errorf("%d bytes are %d, %v", same, p[0], err)
				}
			}
		})
	}
	all.Wait()
}
