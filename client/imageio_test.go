package client

import (
	"bytes"
	"testing"
)

func TestWriteThroughSurvivesAPowerLossWithoutASync(t *testing.T) {
	m := newMastering(t)
	c, _ := m.client()
	makeImages(t, c)
	ctx := t.Context()
	img, err := c.OpenImage(ctx, "b", OpenImage{WriteThrough: true})
	ok(t, err)
	survives := func(op string, want []byte, err error) {
		t.Helper()
		ok(t, err)
		c.data.(*layers).loseUnsynced()
		got := make([]byte, dataBlock)
		ok(t, img.ReadAt(ctx, got, 0))
		if !bytes.Equal(got, want) {
			t.Errorf("a power loss has undone %s", op)
		}
	}
	first, second := bytes.Repeat([]byte("1st "), dataBlock/4), bytes.Repeat([]byte("2nd "), dataBlock/4)
	survives("WriteAt", first, img.WriteAt(ctx, first, 0, false))
	_, err = img.CompareAndWrite(ctx, first, second, 0)
	survives("CompareAndWrite", second, err)
	survives("Zero", make([]byte, dataBlock), img.Zero(ctx, 0, dataBlock))
	ok(t, img.Close(ctx))
}
