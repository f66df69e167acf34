package leasing

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-7
func TestAnotherSessionsChangeIsNeverMissed(t *testing.T) {
	c, next := &Changes{Term: 1}, &Changes{Term: 2}
	file := &namespace.Discarded{Inodes: []ashlar.Inode{1}}
	late := &wire.Operation{Session: 7, If: new(c.report())}
	if next.report(); c.since(late, file) || !next.since(late, file) {
		t.Error("a position must be valid exactly in its own term")
	}
	c.NoteWriter(8, 1)
	for n := range ashlar.Inode(3 * generationKeys) {
		recent := &wire.Operation{Session: 7, If: new(c.report())}
		c.NoteWriter(7, 1)
		c.NoteWriter(8, 2+n)
		if !c.since(late, file) || c.since(recent, file) {
			t.Fatalf("wrong result after %d unrelated changes", n)
		}
	}
	if n := len(c.newer) + len(c.older); n > 2*generationKeys {
		t.Errorf("%d keys are remembered", n)
	}
}
