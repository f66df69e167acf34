package client

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// told is what can be seen of all images but those that are being filled, their data
// included, and how many files there are to be.
func told(t *testing.T, c *Client) (text string, files int) {
	t.Helper()
	all, err := c.Images(t.Context(), "")
	ok(t, err)
	for _, i := range all {
		files += 1 + len(i.Snapshots)
		if strings.HasSuffix(i.Name, ImageIncoming) {
			continue
		}
		text += fmt.Sprintf("%s %d from %q %s:", i.Name, i.Size, i.Parent, content(t, c, i.Path()))
		for _, s := range i.Snapshots {
			text += fmt.Sprintf(" %s %d %s", s.Name, s.Size, content(t, c, i.Path()+"@"+s.Name))
		}
		text += "\n"
	}
	return text, files
}

// content tells the data of an image: where its blocks are, with their first letters.
func content(t *testing.T, c *Client, name string) (text string) {
	t.Helper()
	i, err := c.OpenImage(t.Context(), name, OpenImage{ReadOnly: true})
	ok(t, err)
	runs, err := i.Data(t.Context(), 0, i.Size())
	ok(t, err)
	p := make([]byte, dataBlock)
	for _, r := range runs {
		for off := r[0]; off < r[1]; off += dataBlock {
			ok(t, i.ReadAt(t.Context(), p, off))
			if !allZeros(p) {
				text += fmt.Sprintf("%d%c", off/dataBlock, p[0])
			}
			if !bytes.Equal(p, bytes.Repeat(p[:1], dataBlock)) {
				t.Errorf("block %d of %s is torn", off/dataBlock, name)
			}
		}
	}
	ok(t, i.Close(t.Context()))
	return "[" + text + "]"
}

// letters writes blocks of a letter to an image.
func letters(t *testing.T, c *Client, name string, b byte, blocks ...uint64) {
	t.Helper()
	i, err := c.OpenImage(t.Context(), name, OpenImage{})
	ok(t, err)
	for _, k := range blocks {
		ok(t, i.WriteAt(t.Context(), bytes.Repeat([]byte{b}, dataBlock), k*dataBlock, false))
	}
	ok(t, i.Sync(t.Context()))
	ok(t, i.Close(t.Context()))
}

// changesOfB is a file of changes from b@one to a snapshot two.
func changesOfB(t *testing.T) []byte {
	t.Helper()
	var out bytes.Buffer
	o := &diffWriter{w: bufio.NewWriter(&out)}
	ok(t, o.header(&diffHeader{ImageDiff: ImageDiff{
		Image: "default/b", BlockSize: 512,
		From: ImageSnapshot{Name: "one", Size: 4 << 30}, To: ImageSnapshot{Name: "two", UUID: "origin", Size: 5 << 30},
	}}))
	ok(t, o.record(0, bytes.Repeat([]byte("d"), dataBlock)))
	ok(t, o.record(7*dataBlock, make([]byte, 2*dataBlock)))
	ok(t, o.record(4<<30, bytes.Repeat([]byte("e"), dataBlock)))
	ok(t, o.end())
	return out.Bytes()
}

// imageChange is something that a client may do to images.
type imageChange struct {
	do func(ctx context.Context, c *Client) error
	// again: whoever does not know whether it was done can just ask for it again.
	again bool
}

// imageChanges are all of them, to what makeImages makes.
func imageChanges(t *testing.T) map[string]imageChange {
	changes := changesOfB(t)
	return map[string]imageChange{
		"create": {do: func(ctx context.Context, c *Client) error {
			_, err := c.CreateImage(ctx, "new", CreateImage{Size: 1 << 30})
			return err
		}},
		"grow":     {do: func(ctx context.Context, c *Client) error { return c.ResizeImage(ctx, "a", 8<<30, false) }, again: true},
		"shrink":   {do: func(ctx context.Context, c *Client) error { return c.ResizeImage(ctx, "a", 1<<30, true) }, again: true},
		"rename":   {do: func(ctx context.Context, c *Client) error { return c.RenameImage(ctx, "a", "c") }},
		"delete":   {do: func(ctx context.Context, c *Client) error { return c.DeleteImage(ctx, "a", true) }},
		"snapshot": {do: func(ctx context.Context, c *Client) error { return c.SnapshotImage(ctx, "a@two") }},
		"forget":   {do: func(ctx context.Context, c *Client) error { return c.DeleteImageSnapshot(ctx, "a@one") }},
		"rollback": {do: func(ctx context.Context, c *Client) error { return c.RollbackImage(ctx, "a@one") }, again: true},
		"clone":    {do: func(ctx context.Context, c *Client) error { _, err := c.CloneImage(ctx, "a@one", "c"); return err }},
		"flatten":  {do: func(ctx context.Context, c *Client) error { return c.FlattenImage(ctx, "b", nil) }, again: true},
		"import of changes": {do: func(ctx context.Context, c *Client) error {
			_, err := c.ImportImageDiff(ctx, bytes.NewReader(changes), "b")
			return err
		}, again: true},
	}
}

// Whatever is done to an image, and wherever it breaks off: there is what was before
// or what is after, also if the power fails everywhere, and the next change removes
// what was left over.
func TestAChangeOfAnImageIsDoneOrNot(t *testing.T) {
	for name, change := range imageChanges(t) {
		t.Run(name, func(t *testing.T) {
			whole := brokenOff{change: change.do, at: -1}
			after, done := whole.run(t)
			if done != nil {
				t.Fatal(done)
			}
			again := ""
			if change.again {
				again = after
			}
			seen := map[string]bool{}
			for n := 1; done != nil || n <= 3; n++ {
				for k := range 4 {
					b := brokenOff{change: change.do, at: n, last: k&1 != 0, power: k&2 != 0, again: again}
					var now string
					now, done = b.run(t)
					seen[now] = true
				}
			}
			if len(seen) != 2 || !seen[after] {
				t.Errorf("%d states were seen, want what was before and what is after:\n%s", len(seen), strings.Join(slices.Collect(maps.Keys(seen)), "---\n"))
			}
		})
	}
}

// brokenOff is a change whose client is cut off at one of its requests.
type brokenOff struct {
	change func(context.Context, *Client) error
	at     int
	last   bool   // that request takes effect
	power  bool   // fails everywhere just then
	again  string // what there is when it is asked for once more, "" if it can not be
}

// run returns what another client finds then, and the error that the change ended
// with.
func (b *brokenOff) run(t *testing.T) (after string, done error) {
	t.Helper()
	m, ctx := newMastering(t), t.Context()
	c, conn := m.client()
	makeImages(t, c)
	m.left, m.last = b.at, b.last
	done = b.change(ctx, c)
	if m.allow(0) != 0 && done != nil {
		t.Fatal(done)
	}
	m.gone(b.power)
	m.locks.end(conn.id) // fenced, and its locks pass on
	other, _ := m.client()
	after, _ = told(t, other)
	// The next removal leaves nothing behind, and images that grow have zeros there.
	_, err := other.CreateImage(ctx, "last", CreateImage{Size: 512})
	ok(t, err)
	ok(t, other.DeleteImage(ctx, "last", false))
	text, files := told(t, other)
	if got := m.files(t); got != files || text != after {
		t.Errorf("cut off at request %d: %d files for %d images and snapshots", b.at, got, files)
	}
	if b.again != "" {
		err := b.change(ctx, other)
		if text, _ := told(t, other); err != nil || text != b.again {
			t.Errorf("cut off at request %d, and asked for again: %v; there is\n%s", b.at, err, text)
		}
	}
	return after, done
}

// makeImages makes image a, which has snapshot one and was changed since, and b, which
// is a clone of that and as it is at its own snapshot one.
func makeImages(t *testing.T, c *Client) {
	t.Helper()
	ctx := t.Context()
	_, err := c.CreateImage(ctx, "a", CreateImage{Size: 4 << 30})
	ok(t, err)
	letters(t, c, "a", 'a', 0, 1, 7, 8, 300<<10)
	ok(t, c.SnapshotImage(ctx, "a@one"))
	_, err = c.CloneImage(ctx, "a@one", "b")
	ok(t, err)
	ok(t, c.SnapshotImage(ctx, "b@one"))
	letters(t, c, "a", 'A', 1, 2)
	ok(t, c.ResizeImage(ctx, "a", 6<<30, false))
}

// Who pauses while it replaces the data of an image, or removes it, and is taken for
// lost, does not do so under the next owner.
func TestAnImageIsNotChangedUnderItsNextOwner(t *testing.T) {
	changes := changesOfB(t)
	for name, change := range map[string]func(ctx context.Context, c *Client) error{
		"rollback": func(ctx context.Context, c *Client) error { return c.RollbackImage(ctx, "b@one") },
		"delete":   func(ctx context.Context, c *Client) error { return c.DeleteImage(ctx, "b", true) },
		"import of changes": func(ctx context.Context, c *Client) error {
			_, err := c.ImportImageDiff(ctx, bytes.NewReader(changes), "b")
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			for n := 1; ; n++ {
				m := newMastering(t)
				c, conn := m.client()
				makeImages(t, c)
				other, _ := m.client()
				var next *Image
				paused := false
				m.left, m.meanwhile = n, func() {
					paused = true
					c.sessionExpired()
					conn.lose()
					i, err := other.OpenImage(t.Context(), "b", OpenImage{})
					if errors.Is(err, ashlar.NotExist) {
						return // it was deleted before
					}
					ok(t, err)
					ok(t, i.WriteAt(t.Context(), bytes.Repeat([]byte("z"), dataBlock), 5*dataBlock, true))
					next = i
				}
				err := change(t.Context(), c)
				if !paused {
					if ok(t, err); n < 5 {
						t.Errorf("it ended at request %d", n)
					}
					return
				}
				if next == nil {
					continue
				}
				ok(t, next.WriteAt(t.Context(), bytes.Repeat([]byte("y"), dataBlock), 6*dataBlock, true))
				ok(t, next.Close(t.Context()))
				if text := content(t, other, "b"); !strings.Contains(text, "5z6y") {
					t.Errorf("lost at request %d (%v), and what the next owner wrote is not there: %s", n, err, text)
				}
			}
		})
	}
}

// Nobody writes to an image while changes are imported into it: that would be lost.
func TestAnImportOfChangesLosesNoWrite(t *testing.T) {
	m, changes := newMastering(t), changesOfB(t)
	c, _ := m.client()
	other, _ := m.client()
	makeImages(t, c)
	asked := false
	in := io.MultiReader(bytes.NewReader(changes[:len(changes)-1]), &onRead{do: func() {
		asked = true
		if _, err := other.OpenImage(t.Context(), "b", OpenImage{}); !errors.Is(err, ashlar.Busy) {
			t.Errorf("somebody else opens it meanwhile: %v", err)
		}
	}}, bytes.NewReader(changes[len(changes)-1:]))
	if _, err := c.ImportImageDiff(t.Context(), in, "b"); err != nil || !asked {
		t.Errorf("%v; somebody asked: %v", err, asked)
	}
	letters(t, other, "b", 'z', 5) // its turn
}

// onRead is an empty file that has something done when it is read.
type onRead struct{ do func() }

func (r *onRead) Read([]byte) (int, error) {
	r.do()
	return 0, io.EOF
}

// A clone that is said to have no parent has data of its own, wherever its flattening
// was broken off, also if the power failed just then.
func TestAFlattenedImageHasDataOfItsOwn(t *testing.T) {
	for n, done := 0, false; !done; n++ { // with 0 it is not even begun
		for _, last := range []bool{false, true} {
			m := newMastering(t)
			c, conn := m.client()
			makeImages(t, c)
			m.left, m.last = n, last
			done = c.FlattenImage(t.Context(), "b", nil) == nil
			m.gone(true)
			m.locks.end(conn.id)
			other, _ := m.client()
			i, err := other.Image(t.Context(), "b")
			ok(t, err)
			var e wire.Entry
			ok(t, other.do(t.Context(), &wire.GetAttr{Inode: i.Inode}, &e))
			own := len(m.data.layer(e.Object.Layer).blocks)
			if n == 0 && (own != 0 || i.Parent == "") || i.Parent == "" && own != 5 || done && i.Parent != "" {
				t.Errorf("cut off at request %d it has %d of 5 blocks of its own, and the parent %q", n, own, i.Parent)
			}
		}
	}
}

// An export of changes that was broken off, wherever that was, goes on when it is given
// again: what is there and good is not read from the image once more.
func TestAnExportOfChangesGoesOnWhereItWasBrokenOff(t *testing.T) {
	m, ctx := newMastering(t), t.Context()
	c, _ := m.client()
	makeImages(t, c)
	for k := range uint64(5) {
		letters(t, c, "a", 'A'+byte(k), 100+2*k)
	}
	ok(t, c.SnapshotImage(ctx, "a@two"))
	var want bytes.Buffer
	ok(t, c.ExportImageDiff(ctx, "a@one", "a@two", &want))

	f, err := os.Create(filepath.Join(t.TempDir(), "changes"))
	ok(t, err)
	defer f.Close()
	export := func(from string) (requests int, err error) {
		m.allow(1 << 20)
		err = c.ExportImageDiffFile(ctx, from, "a@two", f, nil)
		return 1<<20 - m.allow(-1), err
	}
	check := func(what string, reads int) {
		t.Helper()
		n, err := export("a@one")
		ok(t, err)
		if b, err := os.ReadFile(f.Name()); err != nil || !bytes.Equal(b, want.Bytes()) {
			t.Errorf("%s: %d bytes, want %d, or others (%v)", what, len(b), want.Len(), err)
		}
		if whole, err := export("a@one"); err != nil || n-whole != reads && reads >= 0 {
			t.Errorf("%s: %d requests more than if all is there, want %d (%v)", what, n-whole, reads, err)
		}
	}
	const (
		records = 6
		looks   = 10 // requests for where they are
	)
	check("nothing", looks+records)
	for n := 0; n < want.Len(); n += 1 + n/8 {
		ok(t, f.Truncate(int64(n)))
		check(fmt.Sprintf("cut off at %d", n), -1)
	}
	ok(t, f.Truncate(int64(want.Len()-diffRecordHead-10)))
	check("without the end of the last record", looks+1)
	_, err = f.WriteAt([]byte{0}, int64(want.Len()-diffRecordHead-2*(diffRecordHead+dataBlock)-5))
	ok(t, err)
	check("with a hole where data was before the power failed", looks+3)

	// What others began is not gone on with.
	ok(t, c.SnapshotImage(ctx, "a@zero"))
	_, err = export("a@zero")
	ok(t, err)
	check("changes from another snapshot", looks+records)
	for n := 1; ; n++ {
		ok(t, f.Truncate(0))
		m.allow(n)
		if err := c.ExportImageDiffFile(ctx, "a@one", "a@two", f, nil); err == nil {
			break
		}
		m.allow(-1)
		check(fmt.Sprintf("broken off at request %d", n), -1)
	}
}

// A snapshot that is behind a logical unit is not taken from it, and what the unit had
// to remember goes with the snapshot.
func TestASnapshotThatIsServedIsNotDeleted(t *testing.T) {
	m, ctx := newMastering(t), t.Context()
	c, _ := m.client()
	makeImages(t, c)
	s, err := c.Admin().TargetStore(t.Context())
	ok(t, err)
	ok(t, s.Change(ctx, func(all *admin.Targets) error {
		x, err := all.Add(admin.Target{Name: "iqn.2026-01.com.example:disk"})
		if err != nil {
			return err
		}
		return x.AddLUN(admin.LUN{Number: 1, Source: "default/a@one"})
	}))
	i, err := c.Image(ctx, "a")
	ok(t, err)
	for name, uuid := range map[string]string{
		"default/a": i.UUID, "default/a@one": i.Snapshot("one").UUID, "default/gone": "1", "fast/gone": "2", "main:/gone": "3",
	} {
		ok(t, state.ChangeImageOwner(ctx, c, uuid, func(o *state.ImageOwner) { o.Source, o.Gateway = name, "n1" }))
	}
	unitState := state.UnitDocuments + i.Snapshot("one").UUID
	ok(t, c.PutDocuments(ctx, ashlar.Document{Name: unitState, Value: []byte("{}")}))
	if err := c.DeleteImageSnapshot(ctx, "a@one"); !errors.Is(err, ashlar.Busy) {
		t.Errorf("it is served: %v", err)
	}
	ok(t, c.DeleteImageSnapshot(ctx, "b@one"))
	ok(t, s.Change(ctx, func(all *admin.Targets) error { return all.List[0].RemoveLUN(1) }))
	ok(t, c.DeleteImageSnapshot(ctx, "a@one"))
	if d, err := c.Document(ctx, unitState); err != nil || d.Version != 0 {
		t.Errorf("it left %v, %v", d, err)
	}
	owners, _, err := state.ImageOwners(ctx, c)
	if ok(t, err); len(owners) != 3 || owners[i.UUID].Source == "" || owners["2"].Source == "" || owners["3"].Source == "" {
		t.Errorf("gateways are said to have %v", owners)
	}
}

// Who pauses while it changes images, and is taken for lost, leaves alone what others
// make then.
func TestAChangeWhoseTurnIsOverTouchesNothing(t *testing.T) {
	for name, change := range imageChanges(t) {
		t.Run(name, func(t *testing.T) {
			for n, paused := 1, true; paused; n++ {
				m := newMastering(t)
				c, conn := m.client()
				makeImages(t, c)
				other, _ := m.client()
				paused = false
				m.left, m.meanwhile = n, func() {
					paused = true
					c.sessionExpired()
					conn.lose()
					_, err := other.CreateImage(t.Context(), "others", CreateImage{Size: 1 << 30})
					ok(t, err)
					letters(t, other, "others", 'o', 3)
				}
				err := change.do(t.Context(), c)
				if !paused {
					ok(t, err)
				} else if text := content(t, other, "others"); text != "[3o]" {
					t.Errorf("lost at request %d (%v), and of what was made since there is %s", n, err, text)
				}
			}
		})
	}
}

// An image that was to be made smaller, whose data was not cut off any more, does not
// grow back under who uses it.
func TestAnImageHasTheSizeThatIsSaid(t *testing.T) {
	m, ctx := newMastering(t), t.Context()
	c, conn := m.client()
	makeImages(t, c)
	for n := 1; ; n++ {
		m.allow(n)
		_ = c.ResizeImage(ctx, "a", 1<<30, true) // it is cut off
		m.gone(false)
		if i, err := c.Image(ctx, "a"); err != nil || i.Size == 1<<30 {
			ok(t, err)
			break
		}
	}
	m.locks.end(conn.id)
	user, _ := m.client()
	i, err := user.OpenImage(ctx, "a", OpenImage{})
	ok(t, err)
	other, _ := m.client()
	ok(t, other.SnapshotImage(ctx, "a@two"))
	ok(t, i.WriteAt(ctx, make([]byte, dataBlock), 0, false)) // finds where its data is now
	if n := i.Size(); n != 1<<30 {
		t.Errorf("it has %d bytes", n)
	}
}

// Somebody may have an image of the name that an import needs for a while.
func TestAnImportLeavesImagesOfOthersAlone(t *testing.T) {
	m, ctx := newMastering(t), t.Context()
	c, _ := m.client()
	makeImages(t, c)
	_, err := c.CreateImage(ctx, "b"+ImageIncoming, CreateImage{Size: 1 << 30})
	ok(t, err)
	letters(t, c, "b"+ImageIncoming, 'm', 1)
	if _, err := c.ImportImageDiff(ctx, bytes.NewReader(changesOfB(t)), "b"); !errors.Is(err, ashlar.Exist) {
		t.Errorf("the import ends with %v", err)
	}
	if text := content(t, c, "b"+ImageIncoming); text != "[1m]" {
		t.Errorf("the other image has %s", text)
	}
}

// An image that is resized just while somebody opens it has its new size there.
func TestAnImageIsResizedWhileItIsOpened(t *testing.T) {
	for n, resized := 1, true; resized; n++ {
		m := newMastering(t)
		c, _ := m.client()
		makeImages(t, c)
		other, _ := m.client()
		resized = false
		m.left, m.meanwhile = n, func() {
			resized = true
			ok(t, other.ResizeImage(t.Context(), "a", 9<<30, false))
		}
		i, err := c.OpenImage(t.Context(), "a", OpenImage{})
		ok(t, err)
		if resized && i.Size() != 9<<30 {
			t.Errorf("resized at request %d it has %d bytes", n, i.Size())
		}
	}
}

// A client whose session ends when a change is done, and only its turn is to be given up,
// is told that it is.
func TestAChangeIsDoneWhoseTurnIsOverInTheEnd(t *testing.T) {
	m, ctx := newMastering(t), t.Context()
	c, conn := m.client()
	makeImages(t, c)
	conn.refuse = func(body wire.Message) error {
		if s, isSet := body.(*wire.SetName); isSet && s.Mode == wire.NoLock {
			conn.refuse = nil
			conn.lose()
		}
		return nil
	}
	ok(t, c.ResizeImage(ctx, "a", 9<<30, false))
	if i, err := c.Image(ctx, "a"); err != nil || i.Size != 9<<30 || conn.refuse != nil {
		t.Errorf("%+v, %v", i, err)
	}
}

// Images that are open are told of their sizes also when there is one that only newer
// clients know.
func TestOpenImagesAreToldOfTheirSizes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, ctx := newMastering(t), t.Context()
		c, _ := m.client()
		c.images, c.conf.Logger = nil, slog.New(slog.DiscardHandler) // it watches them
		other, _ := m.client()
		makeImages(t, other)
		i, err := c.OpenImage(ctx, "a", OpenImage{})
		ok(t, err)
		for _, size := range []uint64{8 << 30, 9 << 30} {
			ok(t, other.ResizeImage(ctx, "a", size, false))
			synctest.Wait()
			if i.Size() != size {
				t.Errorf("it has %d bytes, want %d", i.Size(), size)
			}
			ok(t, other.PutDocuments(ctx, ashlar.Document{Name: ashlar.ImageDocument("default", fmt.Sprint(size)), Value: []byte(`{"format": 99}`)}))
			synctest.Wait()
		}
		ok(t, i.Close(ctx))
		m.mu.Lock()
		m.over = true
		m.moved.Broadcast()
		m.mu.Unlock()
	})
}

// Whoever opens an image owns that one, also if another gets its name just then.
func TestAnImageThatIsOpenedIsOwnedWhateverItIsCalled(t *testing.T) {
	for n, renamed := 1, true; renamed; n++ {
		m, ctx := newMastering(t), t.Context()
		c, _ := m.client()
		makeImages(t, c)
		other, _ := m.client()
		renamed = false
		m.left, m.meanwhile = n, func() {
			renamed = true
			ok(t, other.RenameImage(ctx, "a", "c"))
			_, err := other.CreateImage(ctx, "a", CreateImage{Size: 1 << 30})
			ok(t, err)
		}
		i, err := c.OpenImage(ctx, "a", OpenImage{})
		m.allow(-1)
		if errors.Is(err, ashlar.Busy) && renamed {
			continue
		}
		ok(t, err)
		all, err := other.Images(ctx, "")
		ok(t, err)
		for _, r := range all {
			if r.Inode != i.inode {
				continue
			}
			if _, err := other.OpenImage(ctx, r.Path(), OpenImage{}); !errors.Is(err, ashlar.Busy) || r.UUID != i.Info().UUID {
				t.Errorf("renamed at request %d, and %s is open twice: %v", n, r.Path(), err)
			}
		}
	}
}

// A disk may leave a write unanswered for longer than the owner of an image waits to give
// it up. The session goes on: the next owner has the image when the write has ended.
func TestAnImageIsGivenUpWhenNobodyWaitsForThatAnyMore(t *testing.T) {
	m := newMastering(t)
	c, _ := m.client()
	makeImages(t, c)
	i, err := c.OpenImage(t.Context(), "a", OpenImage{})
	ok(t, err)
	// The first write begins with a request for the writer record. Only later ones begin at a disk.
	ok(t, i.WriteAt(t.Context(), bytes.Repeat([]byte("v"), dataBlock), 0, true))
	m.left, m.meanwhile = 1, func() {
		over, cancel := context.WithCancel(t.Context())
		cancel()
		want(t, "given up with a write under way", i.Close(over), ashlar.Timeout)
	}
	ok(t, i.WriteAt(t.Context(), bytes.Repeat([]byte("w"), dataBlock), 0, true))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	other, _ := m.client()
	next, err := other.OpenImage(ctx, "a", OpenImage{Wait: true})
	ok(t, err)
	ok(t, errors.Join(i.Close(ctx), next.Close(ctx)))
}

// An image is opened while an earlier one of the same data is being closed: the masters are not
// told that the data is in nobody's use, or it would be gone with the snapshot.
func TestAnImageThatIsOpenedWhileAnotherIsClosedIsKnownToBeOpen(t *testing.T) {
	m := newMastering(t)
	c, _ := m.client()
	makeImages(t, c)
	first, err := c.OpenImage(t.Context(), "a", OpenImage{ReadOnly: true})
	ok(t, err)
	over, cancel := context.WithCancel(t.Context())
	cancel()
	var second *Image
	m.left, m.meanwhile = 1, func() { second, err = c.OpenImage(over, "a", OpenImage{ReadOnly: true}) }
	ok(t, first.Close(t.Context()))
	if err == nil && !m.opens.IsOpen(second.inode) {
		t.Error("it is open, and the masters do not know")
	}
	second, err = c.OpenImage(t.Context(), "a", OpenImage{ReadOnly: true})
	ok(t, err)
	if !m.opens.IsOpen(second.inode) {
		t.Error("the masters do not know that it is open")
	}
	ok(t, second.Close(t.Context()))
	if m.opens.IsOpen(second.inode) {
		t.Error("it is closed, and the masters do not know")
	}
}
