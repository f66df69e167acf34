package leasing

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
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
	c.RecordWriter(8, 1)
	for n := range ashlar.Inode(3 * generationKeys) {
		recent := &wire.Operation{Session: 7, If: new(c.report())}
		c.RecordWriter(7, 1)
		c.RecordWriter(8, 2+n)
		if !c.since(late, file) || c.since(recent, file) {
			t.Fatalf("wrong result after %d unrelated changes", n)
		}
	}
	if n := len(c.written.newer) + len(c.written.older); n > 2*generationKeys {
		t.Errorf("%d keys are remembered", n)
	}
}

// I-7
func TestAWatchMissesNoForgottenChange(t *testing.T) {
	c := &Changes{Term: 1}
	file := func(ino ashlar.Inode) *namespace.Discarded { return &namespace.Discarded{Inodes: []ashlar.Inode{ino}} }
	overflow := func() {
		for n := range ashlar.Inode(3 * generationKeys) {
			c.RecordWriter(8, 10+n)
		}
	}
	o := &wire.Operation{Session: 7, Seq: 1, If: new(c.report())}
	overflow()
	if c.watch(idOf(o), file(1)); !c.since(o, file(1)) {
		t.Error("the watch made an older position valid")
	}
	o.If = new(c.report())
	if overflow(); c.since(o, file(1)) || !c.since(o, file(2)) {
		t.Error("the position must stay valid exactly for the watched file")
	}
	c.RecordWriter(8, 1)
	if overflow(); !c.since(o, file(1)) {
		t.Error("a change of the watched file was missed")
	}
}

// I-7
func TestAPrunedDirectoryPassesOnAForgottenChange(t *testing.T) {
	c, entry := &Changes{Term: 1}, key.Dentry(1, "d")
	overflow := func() {
		for n := range ashlar.Inode(2 * generationKeys) {
			c.RecordPath(key.Dentry(10+n, "f"))
		}
	}
	missing := &namespace.Discarded{Path: [][]byte{entry}}
	prune := func() { c.recordPruned(operationID{8, 1}, namespace.PrunedDirectory{Inode: 2, Entry: entry}) }
	o := &wire.Operation{Session: 7, Seq: 1, If: new(c.report())}
	c.watch(idOf(o), missing)
	c.RecordPath(key.Dentry(2, "f"))
	if overflow(); c.since(o, missing) {
		t.Error("unrelated changes outdated a watched path")
	}
	if prune(); !c.since(o, missing) {
		t.Error("the change in the pruned directory was missed")
	}
	o.If = new(c.report())
	if prune(); c.since(o, missing) {
		t.Error("pruning outdated a position that is newer than all changes")
	}
	c.RecordPath(entry)
	if prune(); !c.since(o, missing) {
		t.Error("pruning hid a newer change of the entry")
	}
}
