package client

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// The image starts with a hole, so no request is in progress that could report the cancellation.
func TestACanceledCopyOfAnImageFails(t *testing.T) {
	c, _ := newMastering(t).client()
	_, err := c.CreateImage(t.Context(), "a", CreateImage{Size: 2 * transferLook})
	ok(t, err)
	letters(t, c, "a", 'a', 300<<10)
	img, err := c.OpenImage(t.Context(), "a", OpenImage{})
	ok(t, err)
	f, err := os.Create(filepath.Join(t.TempDir(), "a.raw"))
	ok(t, err)
	defer f.Close()

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if err := img.Export(ctx, f, Transfer{Progress: func(uint64) { cancel() }}); !errors.Is(err, context.Canceled) {
		t.Errorf("an export that was canceled before the first data returns %v", err)
	}
	if err := img.rewrite(ctx, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("a canceled rewrite returns %v", err)
	}
	ok(t, img.Close(t.Context()))
}
