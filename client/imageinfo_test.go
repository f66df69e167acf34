package client

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
)

func TestNamesOfImages(t *testing.T) {
	for s, want := range map[string]string{
		"disk1": "default/disk1", "fast/disk1": "fast/disk1", "a.b-c_d@monday": "default/a.b-c_d@monday", "one/two/three": "one/two/three",
		"": "", "/disk1": "", "fast/": "", "a@": "", "@a": "", "a@b@c": "", "a b": "", ".hidden": "", "a:b": "", "ä": "",
		strings.Repeat("a", 129): "",
	} {
		n, err := parseImage(s)
		if got := n.String(); want == "" && ashlar.KindOf(err) != ashlar.Invalid || want != "" && (err != nil || got != want) {
			t.Errorf("%q: %s, %v", s, got, err)
		}
	}
	if _, err := parseWhole("a@b"); err == nil {
		t.Error("a snapshot is taken for an image")
	}
	if _, err := parseSnapshot("a"); err == nil {
		t.Error("an image is taken for a snapshot")
	}
}

// What a clone was made of is told by its present name, and not by that of whatever has
// the name now.
func TestTheParentOfACloneIsToldAsItIsCalledNow(t *testing.T) {
	c, _ := newMastering(t).client()
	ctx := t.Context()
	create := func(name string) {
		t.Helper()
		_, err := c.CreateImage(ctx, name, CreateImage{Size: 1 << 30})
		ok(t, err)
	}
	create("a")
	ok(t, c.SnapshotImage(ctx, "a@one"))
	for from, name := range map[string]string{"a@one": "ofsnapshot", "a": "ofimage"} {
		_, err := c.CloneImage(ctx, from, name)
		ok(t, err)
	}
	want := func(when, snapshot, image string) {
		t.Helper()
		for name, want := range map[string]string{"ofsnapshot": snapshot, "ofimage": image} {
			i, err := c.Image(ctx, name)
			ok(t, err)
			if got, err := c.ImageParent(ctx, i); err != nil || got != want {
				t.Errorf("%s: %s was cloned from %q, %v, want %q", when, name, got, err, want)
			}
		}
	}
	want("at first", "default/a@one", "default/a")
	ok(t, c.RenameImage(ctx, "a", "b"))
	create("a")
	ok(t, c.SnapshotImage(ctx, "a@one"))
	want("renamed", "default/b@one", "default/b")
	ok(t, c.DeleteImageSnapshot(ctx, "b@one"))
	want("without its snapshot", "", "default/b")
	ok(t, c.DeleteImage(ctx, "b", false))
	want("deleted", "", "")
}

// FuzzImageDocument reads what anybody may have put into an image's document: what
// is taken in is written again as the same.
func FuzzImageDocument(f *testing.F) {
	r := &imageRecord{ImageInfo: ImageInfo{Pool: "default", Name: "a", Size: 512, Snapshots: []ImageSnapshot{{Name: "s"}}}}
	d, err := r.document()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(d.Value)
	f.Add([]byte(`{"format": 2}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := decodeImage(&ashlar.Document{Name: "image/default/a", Version: 1, Value: b})
		if err != nil {
			return
		}
		d, err := r.document()
		if err != nil {
			return // too long, or of a year that can not be written
		}
		again, err := decodeImage(&d)
		if err != nil || again.Size != r.Size || len(again.Snapshots) != len(r.Snapshots) {
			t.Errorf("%s became %s: %v", b, d.Value, err)
		}
	})
}
