package main

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
)

const (
	block     = ashlar.BlockSize
	image     = ashlar.LayerID(1)
	snapshots = 30
)

// scenario is measurements on one new store.
type scenario struct {
	name                  string
	run                   func(*trial)
	hardDisk, smallCaches bool
	onlyNew               bool
}

var scenarios = []scenario{
	{name: "overwrites", run: overwrites},
	{name: "first-writes-32", run: func(t *trial) { firstWrites(t, 32, 3) }},
	{name: "first-writes-1", run: func(t *trial) { firstWrites(t, 1, 1) }},
	{name: "small-files", run: smallFiles},
	{name: "large-durable", run: func(t *trial) { largeWrites(t, "durable", 1, true) }},
	{name: "large-unsynced", run: func(t *trial) { largeWrites(t, "unsynced", 1.1, false) }},
	{name: "reads", run: func(t *trial) { reads(t, 0) }},
	{name: "snapshot-reads", run: func(t *trial) { reads(t, snapshots) }},
	{name: "stream", run: syncsBesideAStream},
	{name: "snapshot-deletion", run: snapshotDeletion},
	{name: "aged", run: aged, smallCaches: true},
	{name: "aged-hard-disk", run: aged, smallCaches: true, hardDisk: true},
	{name: "scattered-hard-disk", run: scattered, smallCaches: true, hardDisk: true},
	{name: "start", run: startAfterACrash, onlyNew: true},
	{name: "memory", run: memory, onlyNew: true},
}

func overwrites(t *trial) {
	t.prepare(func() error { return fill(t, image, t.size) })
	t.writes("4 KiB overwrites, depth 32", 2, load{depth: 32, size: block, at: uniform(image, t.size)}, true)
	t.writes("4 KiB overwrites, depth 1", 1, load{depth: 1, size: block, at: uniform(image, t.size)}, true)
	t.writes("1 MiB overwrites, depth 8", 1, load{depth: 8, size: mib, at: sequential(image, t.size, mib)}, true)
}

func firstWrites(t *trial, depth int, least float64) {
	l := load{depth: depth, size: block, at: shuffled(image, t.size, block), count: t.size / block}
	t.writes(fmt.Sprint("4 KiB first writes, depth ", depth), least, l, true)
}

func smallFiles(t *trial) {
	at := func(i uint64) place { return place{layer: ashlar.LayerID(i + 1), shift: i} }
	t.writes("16 KiB files, depth 16", 3, load{depth: 16, size: 16 * kib, at: at, count: t.size / (24 * kib)}, true)
}

func largeWrites(t *trial, how string, least float64, durable bool) {
	t.writes("1 MiB first writes, depth 8, "+how, least, load{depth: 8, size: mib, at: sequential(image, t.size, mib), count: t.size / mib}, durable)
}

// snapshot freezes a layer, and returns its child.
func snapshot(t *trial, layer ashlar.LayerID) ashlar.LayerID {
	for g := range ashlar.PGID(groups) {
		t.prepare(func() error { return t.freeze(g+1, layer, layer+1) })
	}
	return layer + 1
}

// change overwrites a part of an image in random pieces of 64 KiB.
func change(t *trial, layer ashlar.LayerID, bytes uint64) {
	t.prepare(func() error {
		_, err := load{depth: 4, size: 64 * kib, at: shuffled(layer, t.size, 64*kib), count: bytes / (64 * kib)}.write(t, false)
		return cmp.Or(err, t.settle())
	})
}

func reads(t *trial, snapshots int) {
	t.prepare(func() error { return fill(t, image, t.size) })
	top, suffix := image, ""
	for range snapshots {
		top, suffix = snapshot(t, top), fmt.Sprintf(", %d snapshots", snapshots)
		change(t, top, t.size/400)
	}
	small := load{depth: 8, size: block, at: shuffled(top, t.size, block), count: t.size / block / 8}
	large := load{depth: 4, size: mib, at: sequential(top, t.size, mib), count: t.size / mib}
	t.restart()
	t.reads("4 KiB uncached reads"+suffix, 1, small)
	t.restart()
	t.reads("1 MiB uncached reads"+suffix, 1, large)
	t.prepare(func() error { _, err := large.read(t); return err })
	small.count, large.count = 0, 0
	t.reads("4 KiB cached reads"+suffix, 1, small)
	t.reads("1 MiB cached reads"+suffix, 1, large)
}

func syncsBesideAStream(t *trial) {
	const small = 64 * mib
	// The small writes keep to the last group, and the stream to the others.
	inLastGroup := func(uint64) place {
		return place{layer: image + 1, offset: rand.Uint64N(chunkSize/block) * block, shift: groups - 1}
	}
	inOtherGroups := func(i uint64) place {
		p := place{layer: image, offset: i * mib % (t.size - small)}
		if p.group() == groups {
			p.shift = 1
		}
		return p
	}
	t.measure("4 KiB writes beside a stream, depth 1", 0.5, func() (outcome, error) {
		var wg sync.WaitGroup
		var streamErr error
		wg.Go(func() { _, streamErr = t.timed(load{depth: 4, size: mib, at: inOtherGroups}).write(t, false) })
		o, err := t.timed(load{depth: 1, size: block, at: inLastGroup}).write(t, true)
		wg.Wait()
		return o, errors.Join(err, streamErr)
	})
}

func snapshotDeletion(t *trial) {
	t.prepare(func() error { return fill(t, image, t.size) })
	upper := snapshot(t, image)
	change(t, upper, t.size/10)
	snapshot(t, upper)
	t.restart()
	t.measure("snapshot deletions, until the space is free", 1, func() (_ outcome, err error) {
		t.measure("snapshot deletions", 50, func() (outcome, error) {
			for g := range ashlar.PGID(groups) {
				err = cmp.Or(err, t.merge(g+1, image, upper))
			}
			return outcome{requests: 1}, err
		})
		return outcome{requests: 1}, t.settle()
	})
}

// aged overwrites a disk at 80 % twice in 4 KiB pieces. The caches are far smaller than the index.
func aged(t *trial) {
	random, suffix := load{depth: 32, size: block, at: uniform(image, t.size)}, ", aged"
	if t.model != nil {
		suffix = ", aged hard disk"
	}
	t.prepare(func() error {
		ageing := random
		ageing.count = 2 * t.size / block
		err := fill(t, image, t.size)
		if err == nil {
			_, err = ageing.write(t, false)
		}
		return cmp.Or(err, t.settle())
	})
	t.restart()
	t.writes("4 KiB overwrites, depth 32"+suffix, 0.9, random, true)
	t.restart()
	random.count = t.size / block / 8
	t.reads("4 KiB uncached reads, depth 32"+suffix, 0.9, random)
	t.restart()
	t.reads("1 MiB uncached reads, depth 1"+suffix, 0.5, load{depth: 1, size: mib, at: sequential(image, t.size, mib), count: t.size / mib})
}

// scattered writes an image for the first time in random 4 KiB pieces. A copy of a replica reads it as a
// scrub does, and writes it in large pieces.
func scattered(t *trial) {
	large := load{depth: 1, size: mib, at: sequential(image, t.size/2, mib), count: t.size / 2 / mib}
	t.prepare(func() error {
		_, err := load{depth: 4, size: block, at: shuffled(image, t.size/2, block), count: t.size / 2 / block}.write(t, false)
		return cmp.Or(err, t.settle())
	})
	t.restart()
	t.reads("1 MiB uncached reads, depth 1, scattered on a hard disk", 0.5, large)
	large.at = sequential(image+1, t.size/2, mib)
	t.writes("1 MiB first writes, depth 1, unsynced, hard disk", 0.5, large, false)
}

// startAfterACrash ends the store while it has almost the most unsynced data, and a long journal.
func startAfterACrash(t *trial) {
	s, ok := t.subject.(newStore)
	if !ok {
		return
	}
	t.prepare(func() error {
		err := fill(t, image, t.size/2)
		_, largeErr := load{depth: 1, size: mib, at: sequential(image+1, t.size/2, mib), count: min(t.size/2/mib, 127)}.write(t, false)
		_, smallErr := load{depth: 1, size: block, at: shuffled(image, t.size/2, block), count: 8000}.write(t, false)
		return errors.Join(err, largeErr, smallErr)
	})
	s.Abandon()
	t.dropCaches()
	before := t.usage()
	t.open()
	after := t.usage()
	t.recordSize("start after a crash: read", after.ReadBytes-before.ReadBytes, 512)
	t.record("start after a crash: time", "s", after.at.Sub(before.at).Seconds())
}

// memory writes and reads a tenth of the image and then all of it, with a row in the index for each block.
func memory(t *trial) {
	for layer, size := range []uint64{t.size / 10, t.size - t.size/10} {
		l := load{depth: 8, size: block, at: shuffled(image+ashlar.LayerID(layer), size, block), count: size / block}
		peak := peakHeap(func() {
			t.prepare(func() error {
				_, err := l.write(t, false)
				_, readErr := l.read(t)
				return errors.Join(err, readErr)
			})
		})
		t.recordSize("memory, "+[]string{"a tenth of the image", "the whole image"}[layer], peak, 100)
	}
}

// peakHeap returns the most memory that a garbage collection has found in use while f ran. It includes
// Pebble's cache only in a build without cgo.
func peakHeap(f func()) (bytes int) {
	done := make(chan struct{})
	go func() { defer close(done); f() }()
	for sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}; ; {
		select {
		case <-done:
			return bytes
		case <-time.After(10 * time.Millisecond):
			metrics.Read(sample)
			bytes = max(bytes, int(sample[0].Value.Uint64()))
		}
	}
}
