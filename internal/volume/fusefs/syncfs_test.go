package fusefs

import (
	"os"
	"testing"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Few kernels send the request, so a pipe stands in for the device.
func TestSyncfsSyncsClosedFiles(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, ctx, cred := filetest.New(), t.Context(), ashlar.Cred{Checked: true}
	f := served(t, c)
	h, _, err := f.fs.Create(ctx, cred, &wire.Make{Parent: filetest.Root, Name: "f", Mode: 0o644}, file.Write)
	must(err)
	must(h.WriteAt(ctx, []byte("data"), 0))
	must(h.Close(ctx))

	replies, device, err := os.Pipe()
	must(err)
	defer replies.Close()
	defer device.Close()
	d := &requests{f: f}
	d.raw, err = device.SyscallConn()
	must(err)
	r := new(request)
	r.in = r.small[:unsafe.Sizeof(fuse.InHeader{})+8] // fuse_syncfs_in is padding
	*r.header() = fuse.InHeader{Length: uint32(len(r.in)), Opcode: opSyncFS, Unique: 7, NodeId: rootNode}
	d.under.Add(1)
	d.answer(r)
	var out fuse.OutHeader
	_, err = replies.Read(unsafe.Slice((*byte)(unsafe.Pointer(&out)), outHeader))
	must(err)
	if want := (fuse.OutHeader{Length: uint32(outHeader), Unique: 7}); out != want {
		t.Fatalf("the reply is %+v, want %+v", out, want)
	}

	c.PowerLoss()
	got := make([]byte, 4)
	must(c.Client().ReadAt(ctx, &file.Ref{Object: h.Object()}, got, 0))
	if string(got) != "data" {
		t.Errorf("the file has %q after the power loss", got)
	}
}
