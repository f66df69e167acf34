//go:build integration

package importer_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/importer"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// The simulation models the old primary. These disks are what the real one has left.
func TestTheReplicasOfStoredClustersBecomeEqual(t *testing.T) {
	for name, differ := range map[string]bool{
		"9590f1d7": false, "scenarios/full": false, "scenarios/degraded": true, "scenarios/merging": true, "scenarios/power-loss": true,
	} {
		for first := range 2 { // which of the latest replicas becomes the primary
			t.Run(fmt.Sprint(name, "/", first), func(t *testing.T) {
				t.Parallel()
				disks, copied := openCluster(t, unpack(t, "../../../test/released/testdata/"+name+"/cluster.tar.xz")), int64(0)
				groups := map[ashlar.PGID][]*importer.Disk{}
				for _, d := range disks {
					for _, id := range d.Groups() {
						if d.Old.Groups[id].Adopted != 0 {
							groups[id] = append(groups[id], d)
						}
					}
				}
				for _, id := range slices.Sorted(maps.Keys(groups)) {
					n, err := convertGroup(t.Context(), id, groups[id], first)
					if copied += n; err != nil {
						t.Errorf("group %d: %v", id, err)
					}
				}
				if differ != (copied > 0) {
					t.Errorf("%d blocks were copied in %d groups", copied, len(groups))
				}
			})
		}
	}
}

// openCluster opens the disks of a stored cluster. Only the masters know their numbers, but each is a member of all its groups.
func openCluster(t *testing.T, root string) (disks []*importer.Disk) {
	t.Helper()
	dirs, _ := filepath.Glob(root + "/*/*/chunks")
	taken := map[ashlar.DiskID]bool{}
	for _, dir := range dirs {
		d, err := openDisk(vfs.OS, filepath.Dir(dir), pebbleenv.NewEngine(1<<20), 2<<20)
		must(t, err)
		t.Cleanup(d.Old.Close)
		t.Cleanup(d.Store.Abandon)
		counts := map[ashlar.DiskID]int{}
		for _, g := range d.Old.Groups {
			for _, m := range g.Config.Members {
				counts[m.Disk]++
			}
		}
		maps.DeleteFunc(counts, func(id ashlar.DiskID, _ int) bool { return taken[id] })
		d.ID = slices.MaxFunc(slices.Sorted(maps.Keys(counts)), func(a, b ashlar.DiskID) int { return cmp.Compare(counts[a], counts[b]) })
		taken[d.ID], disks = true, append(disks, d)
	}
	if len(disks) < 3 {
		t.Fatalf("found the disks %v", dirs)
	}
	return disks
}

// host connects the replicas of one group.
type host struct {
	replicas map[ashlar.DiskID]*replica.Replica
	reports  chan replica.Report
	copied   atomic.Int64
}

func (h *host) Call(_ context.Context, disk ashlar.DiskID, request protocol.Request) (*protocol.Reply, error) {
	reply, err := h.replicas[disk].Handle(request)
	if m, ok := request.(*protocol.Fetch); ok && !m.OnlyHashes {
		h.copied.Add(int64(len(m.Blocks)))
	}
	return reply, err
}

func (h *host) Report(_ context.Context, r replica.Report) error {
	if r.Kind != replica.Changed {
		h.reports <- r
	}
	return nil
}

func (*host) Lease() error                 { return nil }
func (*host) Admit(ashlar.SessionID) error { return nil }
func (*host) WriteMin() int                { return 1 }
func (*host) Replaced() []ashlar.DiskID    { return nil }

// convertGroup lets one replica take over and resynchronize the others, and checks the result. It returns the number of copied blocks.
func convertGroup(ctx context.Context, id ashlar.PGID, disks []*importer.Disk, first int) (copied int64, err error) {
	lastInSync := func(d *importer.Disk) ashlar.Epoch { return d.Old.Groups[id].LastInSync }
	slices.SortStableFunc(disks, func(a, b *importer.Disk) int { return cmp.Compare(lastInSync(b), lastInSync(a)) })
	if first < len(disks) && lastInSync(disks[first]) == lastInSync(disks[0]) {
		disks[0], disks[first] = disks[first], disks[0]
	}
	h := &host{replicas: map[ashlar.DiskID]*replica.Replica{}, reports: make(chan replica.Report, 8)}
	config := ashlar.Group{ID: id, Epoch: lastInSync(disks[0]) + 100}
	for _, d := range disks {
		view, old, err := d.Group(id)
		if err == nil {
			h.replicas[d.ID], err = replica.Open(replica.Config{ID: d.ID, Disk: view, Old: old, Host: h, Scheduler: replica.Goroutines{Clock: clock.Real}})
		}
		if err != nil {
			return 0, err
		}
		defer h.replicas[d.ID].Close()
		config.Members = append(config.Members, ashlar.Member{Disk: d.ID, State: ashlar.Syncing})
	}
	config.Members[0].State = ashlar.InSync
	for _, d := range slices.Backward(disks) {
		h.replicas[d.ID].Configure(config)
	}
	for range disks[1:] {
		select {
		case <-ctx.Done():
			return 0, ctx.Err()
		case r := <-h.reports:
			if r.Kind != replica.Synced {
				return 0, fmt.Errorf("the primary has reported %+v", r)
			}
		}
	}
	copied, primary := h.copied.Load(), h.replicas[disks[0].ID]
	for _, d := range disks[1:] {
		err = errors.Join(err, compareReplicas(primary.Disk, h.replicas[d.ID].Disk), compareReplicas(h.replicas[d.ID].Disk, primary.Disk))
	}
	if len(disks) == 1 {
		return copied, err
	}
	return copied, errors.Join(err, primary.Scrub(config.Epoch, func(_ uint64, findings []replica.Finding) error {
		if len(findings) > 0 {
			return fmt.Errorf("the scrub has found %+v", findings)
		}
		return nil
	}))
}

// compareReplicas checks that two replicas read the same intact bytes wherever the first has data.
func compareReplicas(a, b replica.Disk) error {
	layers, err := a.Layers()
	for _, layer := range layers {
		for span := extent.Whole(layer); span.Start < span.End && err == nil; {
			var list extent.List
			list, span.Start, err = a.Scan(span, math.MaxInt)
			for _, e := range list {
				if e.Kind == extent.Zero {
					continue
				}
				x, y := make([]byte, e.Size()), make([]byte, e.Size())
				_, damagedX, errX := a.Read(layer, e.Start, x)
				_, damagedY, errY := b.Read(layer, e.Start, y)
				if errX != nil || errY != nil || len(damagedX)+len(damagedY) > 0 || !bytes.Equal(x, y) {
					return errors.Join(errX, errY, fmt.Errorf("layer %d differs at %x, or has the damaged blocks %x and %x", layer, e.Start, damagedX, damagedY))
				}
			}
		}
	}
	return err
}
