package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/ashlarfs/ashlar/test/bench/figures"
)

const pageKeys = 1000

// A listing is one kind of page. Its value is part of the figure's name and of the keys.
type listing string

const (
	ofObjects  listing = "keys"     // objects that were uploaded
	ofFiles    listing = "files"    // files that were created through a mount
	ofVersions listing = "versions" // two versions of each key
)

func (l listing) figure(entries int) string {
	return fmt.Sprintf("page of %d %s among %d", pageKeys, l, entries)
}

func (l listing) prefix(entries int) string { return fmt.Sprintf("%s%d/", l, entries) }

// key returns the key of the entry at a position in a directory.
func (l listing) key(entries, position int) string {
	if l == ofVersions {
		position /= 2
	}
	return fmt.Sprintf("%s%09d", l.prefix(entries), position)
}

// query returns the request for the page after a position.
func (l listing) query(entries, position int) url.Values {
	if l == ofVersions {
		return url.Values{"versions": {""}, "prefix": {l.prefix(entries)}, "key-marker": {l.key(entries, position)}}
	}
	return url.Values{"list-type": {"2"}, "prefix": {l.prefix(entries)}, "start-after": {l.key(entries, position)}}
}

func (w *work) listObjects(ctx context.Context) error { return w.list(ctx, ofObjects, w.uploadEmpty) }

func (w *work) listFiles(ctx context.Context) error { return w.list(ctx, ofFiles, w.createEmpty) }

func (w *work) listVersions(ctx context.Context) error {
	if _, err := w.target.cluster.Run(ctx, "bucket", "set", bucketName, "--versioning", "enabled"); err != nil {
		return err
	}
	return w.list(ctx, ofVersions, w.uploadEmpty)
}

func (w *work) uploadEmpty(ctx context.Context, keys []string) error {
	return w.target.each(ctx, len(keys), 64, func(c *client, i int) error {
		_, err := c.put(keys[i], nil, 0)
		return err
	})
}

// createEmpty creates files of one directory through a mount.
func (w *work) createEmpty(ctx context.Context, keys []string) error {
	m, err := w.target.cluster.Mount(ctx, "main", w.target.data+"-mount")
	if err != nil {
		return err
	}
	defer m.Unmount()
	bucket := filepath.Join(m.Dir, "buckets", bucketName)
	if err := os.Mkdir(filepath.Join(bucket, filepath.Dir(keys[0])), 0o755); err != nil {
		return err
	}
	for _, key := range keys {
		if err := os.WriteFile(filepath.Join(bucket, key), nil, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// list records the median duration of pages that start all over a directory. The first round fills
// the directories in random order, as keys that are hashes arrive.
func (w *work) list(ctx context.Context, l listing, fill func(context.Context, []string) error) error {
	const pages = 15
	counts := []int{w.fewKeys}
	if w.target.kind == oneReplica {
		counts = append(counts, w.keys)
	}
	for _, count := range counts {
		if w.round > 0 {
			break
		}
		keys := make([]string, count)
		for i, position := range rand.Perm(count) {
			keys[i] = l.key(count, position)
		}
		if err := fill(ctx, keys); err != nil {
			return err
		}
	}
	// The directories take turns, so that both meet the same background work of the server.
	took := make([][]float64, len(counts))
	if err := w.target.each(ctx, pages, 1, func(c *client, i int) error {
		for n, count := range counts {
			// Each round reads other pages, so that the large directory is not served from a cache.
			start := (count - pageKeys - 2) * (i*w.reps + w.round%w.reps) / (pages * w.reps)
			began := time.Now()
			if err := c.page(l.query(count, start)); err != nil {
				return err
			}
			took[n] = append(took[n], float64(time.Since(began).Microseconds()))
		}
		return nil
	}); err != nil {
		return err
	}
	for n, count := range counts {
		w.add(l.figure(count), "us", figures.Median(took[n]))
	}
	return nil
}
