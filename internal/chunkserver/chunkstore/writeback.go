package chunkstore

import (
	"sync"
	"time"
)

const (
	// WriteBackAge is the longest time from a write to the start of its sync, if no client asks for
	// one. A sync that is still running then delays it. docs/operations/power-loss.md states the time.
	WriteBackAge = 30 * time.Second
	// The background work runs at every tick, and syncs the chunks that are syncTicks ticks old.
	syncTicks = 6
	tickEvery = WriteBackAge / syncTicks
	// catalogSyncEvery bounds how far a power loss sets the catalog back.
	catalogSyncEvery = time.Second
	// A rebuild of the catalog rests rebuildRest times as long as it has worked, after it has worked
	// for rebuildBurst.
	rebuildRest  = 3
	rebuildBurst = 20 * time.Millisecond
)

// background runs maintain at every tick and when it is kicked.
func (d *Disk) background() {
	defer close(d.done)
	var catalog sync.WaitGroup
	defer catalog.Wait()
	catalog.Go(d.syncCatalog)
	catalog.Go(d.maintainCatalog)
	catalog.Go((&resurvey{d: d}).run)
	began, counted := d.clk.Now(), time.Duration(0)
	ticks := d.clk.NewTicker(tickEvery)
	defer ticks.Stop()
	for {
		select {
		case <-d.stop:
			return
		case <-d.kicks:
			d.maintain(false)
		case <-ticks.C():
			// The ticker drops ticks while a slow sync runs, but the other chunks keep aging.
			elapsed := d.clk.Now().Sub(began)
			for counted += tickEvery; counted+tickEvery <= elapsed; counted += tickEvery {
				d.unsynced.advance()
			}
			d.maintain(true)
		}
	}
}

// syncCatalog syncs the catalog regularly, also while maintain is busy.
func (d *Disk) syncCatalog() {
	ticks := d.clk.NewTicker(catalogSyncEvery)
	defer ticks.Stop()
	for {
		select {
		case <-d.stop:
			return
		case <-ticks.C():
			_ = d.catalog.sync() // an error has lost the disk
		}
	}
}

// maintainCatalog makes checkpoints, fills a new mirror, scrubs the tables and continues a rebuild.
func (d *Disk) maintainCatalog() {
	var at Key
	var worked time.Duration
	scrub := tablesScrub{v: d.catalog, due: d.clk.Now().Add(tablesScrubFirst)}
	for least := d.checkpointMin; !d.closed(); {
		began := d.clk.Now()
		busy, err := d.catalog.tryCheckpoint(least)
		if err == nil && !busy {
			busy = d.catalog.mirror.step() || scrub.step()
		}
		if err == nil && !busy {
			busy, err = d.catalog.rebuildStep(&at)
		}
		if err != nil { // the disk has failed
			return
		}
		if worked += d.clk.Now().Sub(began); !busy {
			least, worked = d.checkpointMin, 0
			d.rest(tickEvery)
			continue
		}
		if least = checkpointMax; worked >= rebuildBurst {
			d.rest(rebuildRest * worked)
			worked = 0
		}
	}
}

// rest waits for a time, or until the disk is closed.
func (d *Disk) rest(length time.Duration) {
	over := make(chan struct{})
	stop := d.clk.AfterFunc(length, func() { close(over) })
	defer stop()
	select {
	case <-over:
	case <-d.stop:
	}
}
