package client

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/ashlarfs/ashlar"
)

func TestAnExportShowsOneInstantOfABusyImage(t *testing.T) {
	const size = 2 * transferPiece
	m, ctx := newMastering(t), t.Context()
	c, _ := m.client()
	guest, _ := m.client()
	_, err := c.CreateImage(ctx, "a", CreateImage{Size: size})
	ok(t, err)
	img, err := c.OpenImage(ctx, "a", OpenImage{ReadOnly: true})
	ok(t, err)
	f, err := os.Create(filepath.Join(t.TempDir(), "out"))
	ok(t, err)
	defer f.Close()
	_, err = f.WriteAt([]byte("earlier contents"), transferPiece)
	ok(t, err)

	// The second export finds the state of the first, which is of another instant.
	for _, letter := range []byte("ab") {
		letters(t, guest, "a", letter, 0)
		ok(t, img.Export(ctx, f, Transfer{State: f.Name() + ".state", KeepState: true, Progress: func(uint64) {
			letters(t, guest, "a", 'x', 0)
		}}))
		want := append(bytes.Repeat([]byte{letter}, dataBlock), make([]byte, size-dataBlock)...)
		if got, err := os.ReadFile(f.Name()); err != nil || !bytes.Equal(got, want) {
			t.Errorf("the export is not the image at its start, with the letter %c: %v", letter, err)
		}
	}
	if files := m.files(t); files != 1 {
		t.Errorf("the pool has %d files", files)
	}
}

func TestAReaderFailsAfterARollback(t *testing.T) {
	m, ctx := newMastering(t), t.Context()
	c, _ := m.client()
	makeImages(t, c)
	for name, kind := range map[string]ashlar.Kind{"a": ashlar.Stale, "a@one": ashlar.KindOf(nil)} {
		img, err := c.OpenImage(ctx, name, OpenImage{ReadOnly: true})
		ok(t, err)
		ok(t, c.RollbackImage(ctx, "a@one"))
		r, err := c.imageRecord(ctx, imageName{pool: "default", name: "a"})
		ok(t, err)
		img.changed(r) // as the watch does
		if err := img.ReadAt(ctx, make([]byte, dataBlock), 0); ashlar.KindOf(err) != kind {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestTheImportOfAFileThatChangesFails(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "in"))
	ok(t, err)
	defer f.Close()
	ok(t, f.Truncate(4096))
	img, _ := newWholeImage(8192)
	want(t, "import", img.Import(t.Context(), f, Transfer{Progress: func(uint64) { ok(t, f.Truncate(8192)) }}), ashlar.Conflict)
}
