package client

import (
	"bytes"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/admin"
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

// An NBD server closes and reopens an image while throttled replies wait.
func TestClosingAnImageEndsItsDelays(t *testing.T) {
	c, _ := newMastering(t).client()
	makeImages(t, c)
	ok(t, c.SetImageLimits(t.Context(), "b", admin.IOLimits{Bandwidth: 1 << 10}))
	img, err := c.OpenImage(t.Context(), "b", OpenImage{ReadOnly: true})
	ok(t, err)
	changed := img.LimitsChanged()
	if img.Throttle(8 << 20); img.Backlog() < time.Hour {
		t.Errorf("the backlog of 8 MiB at 1 KiB/s is %v", img.Backlog())
	}
	ok(t, img.Close(t.Context()))
	select {
	case <-changed:
	default:
		t.Error("the waiting requests were not released")
	}
	if d := img.Throttle(512); d != 0 {
		t.Errorf("the closed image delays a request by %v", d)
	}
}
