// Package rebuild writes the files that package inspect has found on the disks of a lost cluster to a
// directory, or to a volume of a new cluster. The outcome for each file is in its Result field.
package rebuild

import (
	"context"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/tools/inspect"
)

// volumeWorkers is the number of files that are written to a volume concurrently.
const volumeWorkers = 8

// OpenDir opens a directory for ToDir. It creates the directory, or checks that it is empty.
func OpenDir(dir string) (*os.Root, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	names, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	if len(names) > 0 {
		return nil, cmderr.Usagef("%s is not empty; use an empty directory so that files from different rebuilds are not mixed", dir)
	}
	return os.OpenRoot(dir)
}

// ToDir writes files to root as VOLUME/PATH. It calls progress with the size of each write.
func ToDir(ctx context.Context, scan *inspect.Scan, files []*inspect.File, root *os.Root, progress func(n uint64)) error {
	return extract(ctx, scan, files, inspect.Dir{Root: root}, 1, progress)
}

// OfVolume returns the files of one lost volume together with the files whose volume is unknown. It also
// returns the sorted names of the other volumes.
func OfVolume(all []*inspect.File, volume string) (files []*inspect.File, others []string) {
	for _, f := range all {
		switch {
		case f.Volume == volume || f.Volume == "":
			files = append(files, f)
		case !slices.Contains(others, f.Volume):
			others = append(others, f.Volume)
		}
	}
	slices.Sort(others)
	return files, others
}

// ToVolume writes the files that OfVolume returned for the lost volume from to v. It may be interrupted
// and run again. It calls progress concurrently with the size of each write.
func ToVolume(ctx context.Context, scan *inspect.Scan, files []*inspect.File, from string, v *client.Volume, progress func(n uint64)) error {
	return extract(ctx, scan, files, &volumeTarget{v, from}, volumeWorkers, progress)
}

func extract(ctx context.Context, scan *inspect.Scan, files []*inspect.File, to inspect.Target, workers int, progress func(uint64)) error {
	var next atomic.Int64
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(files)) && ctx.Err() == nil; i = next.Add(1) - 1 {
				scan.Extract(ctx, to, files[i], progress)
			}
		})
	}
	wg.Wait()
	return ctx.Err()
}
