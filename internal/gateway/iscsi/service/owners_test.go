package service

import (
	"context"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// otherMethods names the embedded interface, because Cluster has a method called Cluster.
type otherMethods = Cluster

// delayedReplies is a cluster in which something happens while a reply is in transit.
type delayedReplies struct {
	otherMethods
	docs      documenttest.Memory
	inTransit func() // runs once
}

func (c *delayedReplies) Documents(ctx context.Context, prefix string) ([]ashlar.Document, uint64, error) {
	docs, revision, err := c.docs.Documents(ctx, prefix)
	if during := c.inTransit; during != nil {
		c.inTransit = nil
		during()
	}
	return docs, revision, err
}

func TestALateReplyDoesNotRestoreAnEarlierOwner(t *testing.T) {
	cluster := &delayedReplies{}
	view := newClusterView(&Config{Cluster: cluster, Clock: clock.Real}, 1, 1)
	read := func() {
		if _, err := view.readOwners(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	cluster.inTransit = func() {
		if err := state.ChangeImageOwner(t.Context(), &cluster.docs, "image", func(o *state.ImageOwner) { o.Gateway, o.Session = "g3", 7 }); err != nil {
			t.Fatal(err)
		}
		read()
	}
	read()
	if o := view.owners["image"]; o.Gateway != "g3" || o.Session != 7 {
		t.Errorf("the owner is %+v, want g3 in session 7", o)
	}
}
