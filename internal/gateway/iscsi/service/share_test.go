package service

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// imagesOf makes owners of so many images, of which somebody wants some at the first gateway.
func imagesOf(n, wanted int) map[string]state.ImageOwner {
	out := map[string]state.ImageOwner{}
	for i := range n {
		o := state.ImageOwner{Gateway: "n1"}
		if i < wanted {
			o.Wanted = "n1"
		}
		out[fmt.Sprint("image ", i)] = o
	}
	return out
}

// By chance alone, one of three gateways may own most images, and nearly all after a failure.
func TestGatewaysHaveAsManyImagesAsEachOther(t *testing.T) {
	t.Parallel()
	names := []string{"n1", "n2", "n3", "n4", "n5"}
	for gateways := 1; gateways <= len(names); gateways++ {
		for images := range 40 {
			for _, wanted := range []int{0, images / gateways, images} {
				has := map[string]int{"n1": wanted}
				shares := shareOut(imagesOf(images, wanted), names[:gateways], "")
				for _, to := range shares {
					has[to]++
				}
				least, most := images, 0
				for _, n := range names[:gateways] {
					least, most = min(least, has[n]), max(most, has[n])
				}
				if len(shares) != images-wanted || wanted < images && most > least+1 {
					t.Errorf("%d images, of which n1 is to have %d, are shared out so: %v", images, wanted, has)
				}
			}
		}
	}
}

// When a gateway fails, few images of the others move, and its own images return with it. A new image moves few others.
func TestFewImagesMoveWhenThingsChange(t *testing.T) {
	t.Parallel()
	names := []string{"n1", "n2", "n3"}
	moved, came := 0, 0
	const most = 60
	for n := 1; n <= most; n++ {
		was := shareOut(imagesOf(n, 0), names, "")
		lost := shareOut(imagesOf(n, 0), names[:2], "")
		for uuid, at := range was {
			if at != "n3" && lost[uuid] != at {
				moved++
			}
		}
		if more := shareOut(imagesOf(n+1, 0), names, ""); !maps.Equal(more, was) {
			for uuid, at := range was {
				if more[uuid] != at {
					came++
				}
			}
		}
	}
	if t.Logf("in %d clusters %d images moved with another gateway, %d with an image", most, moved, came); moved > 2*most || came > 2*most {
		t.Error("too many move")
	}
}

// An assigned image still has a preferred gateway, to which it goes when the assignment ends.
func TestAnAssignedImageHasAPreferredGateway(t *testing.T) {
	t.Parallel()
	view := newClusterView(&Config{Name: "n1", Clock: clock.Real}, 1, 1)
	view.owners = imagesOf(7, 7)
	able := []string{"n3", "n1", "n2"}
	var choices []string
	for uuid, o := range view.owners {
		view.change()
		at := view.preferred(uuid, able)
		o.Wanted = ""
		view.owners[uuid] = o
		view.change()
		if got := view.preferred(uuid, able); got != at {
			t.Errorf("%s goes to %s, not to %s", uuid, got, at)
		}
		choices = append(choices, at)
	}
	if !slices.Contains(choices, "n2") {
		t.Errorf("all have their homes at %v", choices)
	}
}
