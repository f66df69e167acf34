package client

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
)

func diffFile(t testing.TB) []byte {
	var b bytes.Buffer
	o := &diffWriter{w: bufio.NewWriter(&b)}
	err := o.header(&diffHeader{ImageDiff: ImageDiff{Image: "default/a", From: ImageSnapshot{Name: "one"}, To: ImageSnapshot{Name: "two"}, BlockSize: 512}})
	for off, p := range map[uint64][]byte{4096: bytes.Repeat([]byte{7}, 4096)} {
		if err == nil {
			err = o.record(off, p)
		}
	}
	if err == nil {
		err = o.record(1<<30, make([]byte, 8192))
	}
	if err == nil {
		err = o.end()
	}
	if err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// readDiff reads a whole file and returns its records, of zeros as zeros.
func readDiff(b []byte) (d *diffHeader, bytes uint64, err error) {
	in := &diffReader{r: bufio.NewReader(newReader(b))}
	if d, err = in.header(); err != nil {
		return nil, 0, err
	}
	for {
		_, n, _, err := in.next()
		if err != nil || n == 0 {
			return d, bytes, err
		}
		bytes += uint64(n)
	}
}

func newReader(b []byte) *bytes.Reader { return bytes.NewReader(b) }

func TestAFileOfChangesIsReadAsItWasWritten(t *testing.T) {
	b := diffFile(t)
	d, n, err := readDiff(b)
	if err != nil || n != 3*4096 || d.Image != "default/a" || d.From.Name != "one" || d.To.Name != "two" {
		t.Fatalf("%+v, %d bytes, %v", d, n, err)
	}
	if len(b) > 2*4096 {
		t.Errorf("zeros take room: %d bytes", len(b))
	}
}

func TestADamagedFileOfChangesIsRefused(t *testing.T) {
	b := diffFile(t)
	for i := 0; i < len(b); i += 1 + i/100*7 { // every byte of the header, some of the data
		if _, _, err := readDiff(b[:i]); err == nil {
			t.Fatalf("accepted when cut off at %d of %d", i, len(b))
		}
		b[i] ^= 0x10
		if _, _, err := readDiff(b); err == nil {
			t.Fatalf("accepted with a wrong byte at %d", i)
		} else if k := ashlar.KindOf(err); k != ashlar.Corrupt && k != ashlar.Version {
			t.Fatalf("byte %d: %v", i, err)
		}
		b[i] ^= 0x10
	}
}

// changedImage is an image in memory that fails after some writes.
type changedImage struct {
	device
	data   []byte
	writes int
	left   int // below 0: it never fails
	synced bool
}

func (i *changedImage) ReadAt(_ context.Context, p []byte, off uint64) error {
	copy(p, i.data[off:])
	return nil
}

func (i *changedImage) WriteAt(_ context.Context, p []byte, off uint64, _ bool) error {
	if i.left == 0 {
		return errBroken
	}
	i.left--
	i.writes++
	copy(i.data[off:], p)
	return nil
}

func (i *changedImage) Zero(_ context.Context, off, n uint64) error {
	clear(i.data[off : off+n])
	return nil
}

func (i *changedImage) Sync(context.Context) error {
	i.synced = true
	return nil
}

// What an import of changes that was broken off had written is not written again, but
// for what was lost of it meanwhile and what came after that.
func TestAnImportOfChangesGoesOnWhereItWasBrokenOff(t *testing.T) {
	const records = 8
	var b bytes.Buffer
	o := &diffWriter{w: bufio.NewWriter(&b)}
	ok(t, o.header(&diffHeader{}))
	want := bytes.Repeat([]byte{0xee}, 2*records*4096)
	for k := range records {
		p := bytes.Repeat([]byte{byte(k)}, 4096) // the first is of zeros
		ok(t, o.record(uint64(2*k*4096), p))
		copy(want[2*k*4096:], p)
	}
	ok(t, o.end())
	apply := func(i *changedImage, resumed bool) error {
		in := &diffReader{r: bufio.NewReader(newReader(b.Bytes()))}
		_, err := in.header()
		ok(t, err)
		i.writes, i.synced = 0, false
		return applyDiff(t.Context(), i, in, resumed)
	}
	i := &changedImage{data: bytes.Repeat([]byte{0xee}, len(want)), left: 5}
	if err := apply(i, false); !errors.Is(err, errBroken) || i.synced {
		t.Fatalf("broken off: %v, synced %v", err, i.synced)
	}
	i.left = -1
	i.data[2*4*4096+100] = 0xee // the power failed, too: the fourth write is lost
	ok(t, apply(i, true))
	if i.writes != 4 || !i.synced {
		t.Errorf("%d records were written again, want 4; synced %v", i.writes, i.synced)
	}
	if !bytes.Equal(i.data, want) {
		t.Error("it is not what the changes lead to")
	}
}

// A clone that changes were being made to is gone on with by those changes alone, and
// only while it is of the snapshot that they begin with.
func TestChangesGoOnOnlyWithWhatTheyBegan(t *testing.T) {
	c, _ := newMastering(t).client()
	ctx := t.Context()
	_, err := c.CreateImage(ctx, "a", CreateImage{Size: 4 << 30})
	ok(t, err)
	ok(t, c.SnapshotImage(ctx, "a@one"))
	from, tmp := imageName{state.DefaultPool, "a", "one"}, imageName{pool: state.DefaultPool, name: "a" + ImageIncoming}
	begin := func(to string, size uint64) (resumed bool, uuid string) {
		t.Helper()
		resumed, err := c.beginChanges(ctx, from, tmp, &ImageDiff{To: ImageSnapshot{UUID: to, Size: size}})
		ok(t, err)
		i, err := c.Image(ctx, tmp.String())
		ok(t, err)
		if i.Size != size {
			t.Errorf("it has %d bytes, want %d", i.Size, size)
		}
		return resumed, i.UUID
	}
	last := ""
	for n, step := range []struct {
		to      string
		size    uint64
		again   bool // the snapshot is another one, of the same name
		resumed bool
	}{
		{"x", 4 << 30, false, false},
		{"x", 4 << 30, false, true},
		{"y", 4 << 30, false, false},
		{"y", 6 << 30, false, false},
		{"y", 6 << 30, false, true},
		{"y", 6 << 30, true, false},
	} {
		if step.again {
			ok(t, c.DeleteImageSnapshot(ctx, "a@one"))
			ok(t, c.SnapshotImage(ctx, "a@one"))
		}
		resumed, uuid := begin(step.to, step.size)
		if resumed != step.resumed || resumed != (uuid == last) {
			t.Errorf("step %d: resumed %v, the same clone %v", n, resumed, uuid == last)
		}
		last = uuid
	}
}

// Whoever imports changes while somebody else does, the image is what they lead to, and
// nobody is told to take it back.
func TestTheSameChangesAreImportedTwiceAtOnce(t *testing.T) {
	changes := changesOfB(t)
	for n, twice := 1, true; twice; n++ {
		synctest.Test(t, func(t *testing.T) { // one may wait for the other
			m := newMastering(t)
			c, _ := m.client()
			makeImages(t, c)
			other, _ := m.client()
			twice = false
			m.left, m.meanwhile = n, func() {
				twice = true
				if _, err := other.ImportImageDiff(t.Context(), newReader(changes), "b"); err != nil && !errors.Is(err, ashlar.Busy) {
					t.Errorf("the one that comes at request %d: %v", n, err)
				}
			}
			if _, err := c.ImportImageDiff(t.Context(), newReader(changes), "b"); err != nil {
				t.Errorf("the one that is met at request %d: %v", n, err)
			}
			if text := content(t, c, "b"); text != content(t, c, "b@two") || text != "[0d1a307200a1048576e]" {
				t.Errorf("met at request %d there is %s", n, text)
			}
		})
	}
}

// Changes that can not be made are refused before they are copied.
func TestChangesThatDoNotFitAreRefusedAtOnce(t *testing.T) {
	m, ctx := newMastering(t), t.Context()
	c, _ := m.client()
	makeImages(t, c)
	refused := func(what string, d ImageDiff, want ashlar.Kind) {
		t.Helper()
		var b bytes.Buffer
		o := &diffWriter{w: bufio.NewWriter(&b)}
		ok(t, o.header(&diffHeader{ImageDiff: d}))
		ok(t, o.end())
		if _, err := c.ImportImageDiff(ctx, &b, "b"); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", what, err, want)
		}
		if _, err := c.Image(ctx, "b"+ImageIncoming); !errors.Is(err, ashlar.NotExist) {
			t.Errorf("%s: it was begun with (%v)", what, err)
		}
	}
	one, two := ImageSnapshot{Name: "one", Size: 4 << 30}, ImageSnapshot{Name: "two", UUID: "origin", Size: 4 << 30}
	refused("without names", ImageDiff{BlockSize: 512}, ashlar.Corrupt)
	refused("to a name that nobody could delete", ImageDiff{BlockSize: 512, From: one, To: ImageSnapshot{Name: "a/b", UUID: "x", Size: 4 << 30}}, ashlar.Corrupt)
	refused("from what is not there", ImageDiff{BlockSize: 512, From: two, To: two}, ashlar.NotExist)
	refused("with other blocks", ImageDiff{BlockSize: 4096, From: one, To: two}, ashlar.Invalid)
	refused("to a name that is taken", ImageDiff{BlockSize: 512, From: one, To: ImageSnapshot{Name: "one", UUID: "x", Size: 4 << 30}}, ashlar.Exist)
	for k := 1; k < ImageSnapshotsMax; k++ {
		ok(t, c.SnapshotImage(ctx, fmt.Sprintf("b@s%d", k)))
	}
	refused("to one snapshot too many", ImageDiff{BlockSize: 512, From: one, To: two}, ashlar.TooBig)
}

func FuzzImageDiff(f *testing.F) {
	f.Add(diffFile(f))
	f.Add([]byte(diffMagic + "\x01\x00\x00\x00\x02\x00\x00\x00{}"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, n, err := readDiff(b); err == nil && n > uint64(len(b))*diffRecordMax {
			t.Errorf("%d bytes from %d", n, len(b))
		}
	})
}

// partlyReadable is an image of zeros whose second MiB cannot be read.
type partlyReadable struct {
	device
	size uint64
	err  error
}

func (d partlyReadable) Size() uint64 { return d.size }

func (partlyReadable) Data(context.Context, uint64, uint64) ([][2]uint64, error) { return nil, nil }

func (d partlyReadable) ReadAt(_ context.Context, _ []byte, off uint64) error {
	if off == diffSampleSize {
		return d.err
	}
	return nil
}

func TestAnUnreadableSampleIsLeftOutOfADiff(t *testing.T) {
	sample := func(kind ashlar.Kind) ([]imageSample, error) {
		older := partlyReadable{size: 3 * diffSampleSize, err: ashlar.E("read", kind, "", nil)}
		return sampleBase(t.Context(), &Image{d: older}, &Image{d: partlyReadable{}})
	}
	for _, kind := range []ashlar.Kind{ashlar.IO, ashlar.Corrupt} {
		if got, err := sample(kind); err != nil || len(got) != 2 || got[0].Offset != 0 || got[1].Offset != 2*diffSampleSize {
			t.Errorf("with the error %v, the samples are %v: %v", kind, got, err)
		}
	}
	if _, err := sample(ashlar.NoSession); !errors.Is(err, ashlar.NoSession) {
		t.Errorf("an expired session gives %v", err)
	}
}
