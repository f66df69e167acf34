package chunkstore

import (
	"runtime"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A truncation waits for the journal while a merge gives its layer another parent. I-5
func TestATruncationDoesNotRestoreAnOldParent(t *testing.T) {
	d := newCataloged(t).d
	for l := ashlar.LayerID(100); l < 300; l++ {
		must(t, d.SetStacks(1, []wire.Stacked{{Layer: l, Parent: 9, Hidden: wire.HiddenNone}}))
		hidden := make(chan error)
		d.groups.order.Lock()
		go func() { hidden <- d.hide(1, l, 3) }()
		runtime.Gosched()
		d.groups.mu.Lock()
		d.groups.apply(groupEntry{kind: groupStack, group: 1, layer: l, stack: wire.Stacked{Layer: l, Parent: 5, Hidden: wire.HiddenNone}})
		d.groups.mu.Unlock()
		d.groups.order.Unlock()
		must(t, <-hidden)
		if e, _ := d.Stacked(1, l); e.Parent != 5 || e.Hidden != 3 {
			t.Fatalf("the record is %+v", e)
		}
	}
}
