package client

import (
	"bytes"
	"testing"
)

func TestClosingAnImageSyncsIt(t *testing.T) {
	m := newMastering(t)
	c, _ := m.client()
	makeImages(t, c)
	img, err := c.OpenImage(t.Context(), "b", OpenImage{})
	ok(t, err)
	want := bytes.Repeat([]byte("last"), dataBlock/4)
	ok(t, img.WriteAt(t.Context(), want, 0, false))
	ok(t, img.Close(t.Context()))

	m.gone(true)
	img, err = c.OpenImage(t.Context(), "b", OpenImage{ReadOnly: true})
	ok(t, err)
	got := make([]byte, len(want))
	ok(t, img.ReadAt(t.Context(), got, 0))
	ok(t, img.Close(t.Context()))
	if !bytes.Equal(got, want) {
		t.Error("the power loss took a write that was made before Close")
	}
}
