package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newTemplate(t *testing.T) *Client {
	c, _ := newMastering(t).client()
	_, err := c.CreateImage(t.Context(), "template", CreateImage{Size: 1 << 20})
	ok(t, err)
	letters(t, c, "template", 'a', 0)
	return c
}

func TestATemplateGetsClonesAfterItsSnapshotIsExhausted(t *testing.T) {
	c, ctx := newTemplate(t), t.Context()
	first, err := c.CloneTemplate(ctx, "template", "first")
	ok(t, err)
	template, err := c.Image(ctx, "template")
	ok(t, err)
	for job := range namespace.StackMax - 2 { // only the files, which is much faster
		_, err := c.cloneImageFile(ctx, template.Pool, template.Snapshots[0].Inode, fmt.Sprint("job", job))
		ok(t, err)
	}
	_, err = c.CloneImage(ctx, first.Parent, "last")
	if !errors.Is(err, ashlar.TooManyLinks) || !strings.Contains(cmderr.Hint(err), "ashlar trash list --images") {
		t.Errorf("a clone of the exhausted snapshot returns %v, with the hint %q", err, cmderr.Hint(err))
	}
	_, err = c.CloneTemplate(ctx, "template", "last")
	ok(t, err)
	for _, name := range []string{"first", "last"} {
		if got, want := content(t, c, name), content(t, c, "template"); got != want {
			t.Errorf("%s has %s, want %s", name, got, want)
		}
	}
}

func TestACloneOfATemplateHasItsCurrentContents(t *testing.T) {
	c, ctx := newTemplate(t), t.Context()
	ok(t, c.SnapshotImage(ctx, "template@clones"))
	age := func() {
		ok(t, c.changeImage(ctx, imageName{pool: "default", name: "template"}, func(ctx context.Context, r *imageRecord) error {
			r.Snapshots[1].Created = r.Snapshots[1].Created.Add(-templateSnapshotAge)
			return c.putImages(ctx, r)
		}))
	}
	var source string
	for n, step := range []struct {
		name     string
		change   func()
		replaces bool
	}{
		{"the first clone", func() {}, true},
		{"no change", func() {}, false},
		{"a write", func() { letters(t, c, "template", 'b', 1) }, true},
		{"a rollback", func() { ok(t, c.RollbackImage(ctx, "template@clones")) }, true},
		{"a resize", func() { ok(t, c.ResizeImage(ctx, "template", 2<<20, false)) }, true},
		{"some hours", age, true},
	} {
		step.change()
		clone, err := c.CloneTemplate(ctx, "template", fmt.Sprint("job", n))
		ok(t, err)
		template, err := c.Image(ctx, "template")
		ok(t, err)
		if got, want := content(t, c, clone.Name), content(t, c, "template"); got != want || clone.Size != template.Size {
			t.Errorf("after %s, the clone has %d bytes with %s, want %d with %s", step.name, clone.Size, got, template.Size, want)
		}
		if replaced := clone.ParentUUID != source; replaced != step.replaces || len(template.Snapshots) != 2 {
			t.Errorf("after %s, replaced is %v, and the snapshots are %v", step.name, replaced, template.Snapshots)
		}
		source = clone.ParentUUID
	}
}
