package state

import (
	"context"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestALeaderThatLacksTheRequestHasNoCapability(t *testing.T) {
	old := func(context.Context, wire.Message, wire.Message) error {
		return ashlar.E("request", ashlar.Unsupported, "", nil)
	}
	if active, err := ActiveCapability(t.Context(), old); active != 0 || err != nil {
		t.Errorf("got %v, %v", active, err)
	}
}
