package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"syscall"

	"github.com/ashlarfs/ashlar/test/released"
)

// playDegraded kills a node, changes files in every way, and stops the other nodes cleanly.
func playDegraded(ctx context.Context, s *scene) error {
	// The absent node has two thirds of the groups, so it misses some of each kind of change.
	each := func(change func(name string), kinds ...string) {
		for _, kind := range kinds {
			for i := range 4 {
				change(fmt.Sprintf("%s-%d", kind, i))
			}
		}
	}
	fill := func(name string) { s.write(name, 0, 700*kib+100) }
	overwrite := func(name string) {
		s.write(name, 1000, 10*kib)
		s.write(name, 250*kib, 12*kib)
	}
	each(fill, "merged")
	s.createSnapshot("deleted")
	each(func(name string) { s.write(name, 64*kib, 500*kib) }, "merged")
	each(fill, "layered")
	s.createSnapshot("kept")
	each(fill, "unchanged", "overwritten", "appended", "truncated", "regrown", "deleted", "cloned")
	if s.err != nil {
		return s.err
	}

	if err := s.signal(syscall.SIGKILL, released.AbsentNode); err != nil {
		return err
	}
	each(fill, "created")
	each(func(name string) { s.clone(name, name+"-clone") }, "cloned")
	each(overwrite, "overwritten", "merged", "layered", "cloned")
	each(func(name string) { s.write(name, 700*kib+100, 200*kib) }, "appended")
	each(func(name string) { s.truncate(name, 300*kib+7) }, "truncated", "regrown", "layered")
	each(func(name string) { s.write(name, 800*kib, 5000) }, "regrown", "layered")
	each(s.delete, "deleted")
	s.deleteSnapshot("deleted")
	if s.err != nil {
		return s.err
	}
	if err := s.await(ctx, "the snapshot's layers are merged", reclaimed); err != nil {
		return err
	}
	return s.stopCleanly()
}

func checkDegraded(all disks) error {
	var stale, missedMerges, missedGenerations int
	for node, d := range all {
		if absent := node == released.AbsentNode; d.stopped == absent || d.unclean() != absent {
			return fmt.Errorf("%s has stopped cleanly: %v, and is unclean: %v", node, d.stopped, d.unclean())
		}
		for id, current := range d.groups {
			absent := all[released.AbsentNode].groups[id]
			if absent == nil {
				continue
			}
			if absent.LastInSync < current.LastInSync {
				stale++
			}
			for layer, l := range current.Layers {
				if l.Tombstone && !absent.Layer(layer).Tombstone {
					missedMerges++
				} else if l.Generation > absent.Layer(layer).Generation {
					missedGenerations++
				}
			}
		}
	}
	diff := all.compare(released.AbsentNode, everyChunk)
	state := fmt.Sprintf("%s is behind in %d groups, by %d merges, %d generations, and these chunks: %+v", released.AbsentNode, stale, missedMerges, missedGenerations, diff)
	if min(stale, missedMerges, missedGenerations, diff.lacking, diff.surplus, diff.changed) == 0 {
		return errors.New(state)
	}
	log.Print(state)
	return nil
}
