package client_test

import (
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/test/harness"
)

// chunkTimes returns the modification time of every chunk file, once all cleanup has ended.
func chunkTimes(f *harness.Fixture) map[string]time.Time {
	f.Eventually("the end of all merges", func() bool {
		s, err := f.Status(f.Ctx)
		return err == nil && s.Merging+s.Deleting == 0
	})
	times := map[string]time.Time{}
	f.Check(filepath.Walk(f.Dir, func(name string, info fs.FileInfo, err error) error {
		if !strings.Contains(name, "/chunks/") {
			return nil // other files come and go
		}
		if err == nil && !info.IsDir() {
			times[name] = info.ModTime()
		}
		return err
	}))
	return times
}

// chunksTouchedByRotation returns how many chunk files each of two deletions of a snapshot changes or
// removes. The second one deletes the only snapshot.
func chunksTouchedByRotation(t *testing.T, f *harness.Fixture, c *client.Client, size int64) (touched [2]int) {
	const chunk, changed = 4 << 20, 100
	name := fmt.Sprint("image", size)
	_, err := c.CreateImage(f.Ctx, name, client.CreateImage{Size: uint64(size)})
	f.Check(err)
	image, err := c.OpenImage(f.Ctx, name, client.OpenImage{})
	f.Check(err)
	defer image.Close(f.Ctx)
	offset := func(i int64) int64 { return i*chunk + i%4*chunk/4 } // one block in each chunk
	for version, blocks := range []int64{size / chunk, changed, changed} {
		for i := range blocks {
			_, err := image.IO(f.Ctx).WriteAt(slices.Repeat([]byte{byte(version + 1)}, 4096), offset(i))
			f.Check(err)
		}
		if f.Check(image.Sync(f.Ctx)); version < len(touched) {
			f.Check(c.SnapshotImage(f.Ctx, fmt.Sprint(name, "@", version)))
		}
	}
	for version := range touched {
		before := chunkTimes(f)
		f.Check(c.DeleteImageSnapshot(f.Ctx, fmt.Sprint(name, "@", version)))
		after := chunkTimes(f)
		maps.DeleteFunc(before, func(name string, at time.Time) bool { return at.Equal(after[name]) })
		touched[version] = len(before)
	}
	for i, want := range map[int64]byte{changed - 1: 3, changed: 1} {
		got := []byte{0}
		if _, err := image.IO(f.Ctx).ReadAt(got, offset(i)); err != nil || got[0] != want {
			t.Errorf("block %d of %s has version %d, want %d: %v", i, name, got[0], want, err)
		}
	}
	return touched
}

func TestRotatingASnapshotTouchesTheSameChunksAtAnyImageSize(t *testing.T) {
	f := startCluster(t)
	f.AwaitRedundancy()
	c, err := client.Dial(f.Ctx, f.ClientFile())
	f.Check(err)
	defer c.Close(f.Ctx)
	want := [2]int{600, 300} // three replicas of 100 chunks, in both layers and then in the lower one
	for _, size := range []int64{1 << 30, 10 << 30} {
		if got := chunksTouchedByRotation(t, f, c, size); got != want {
			t.Errorf("%d GiB: the deletions have touched %v chunk files, want %v", size>>30, got, want)
		}
	}
}
