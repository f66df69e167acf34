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
	// inventorySyncEvery bounds how far a power loss sets the inventory back.
	inventorySyncEvery = time.Second
)

// background runs maintain at every tick and when it is kicked.
func (d *Disk) background() {
	defer close(d.done)
	var inventory sync.WaitGroup
	defer inventory.Wait()
	inventory.Go(d.syncInventory)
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

// syncInventory syncs the inventory regularly, also while maintain is busy.
func (d *Disk) syncInventory() {
	ticks := d.clk.NewTicker(inventorySyncEvery)
	defer ticks.Stop()
	for {
		select {
		case <-d.stop:
			return
		case <-ticks.C():
			_ = d.inventory.sync() // an error has lost the disk
		}
	}
}
