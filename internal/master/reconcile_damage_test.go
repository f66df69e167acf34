package master

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/filescan"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The replicas of serveChunks that are out of sync have left after this epoch.
const leftIn = 4

// serveChunks serves a disk for each list of chunks. They hold one group, in which the first inSync disks are in sync.
// The first disk records gens. It returns the number of pages that were requested.
func serveChunks(server handlers, inSync int, gens []wire.ObjectGen, disks ...[]wire.ChunkSummary) *atomic.Int32 {
	g, pages := ashlar.Group{ID: 1, Pool: 1, Epoch: leftIn + 1}, new(atomic.Int32)
	for i := range disks {
		g.Members = append(g.Members, ashlar.Member{Disk: ashlar.DiskID(i + 1), State: ashlar.InSync})
	}
	node := &wire.NodeContents{Name: "n1", Disks: make([]wire.DiskContents, len(disks))}
	for i := range node.Disks {
		node.Disks[i].UUID, node.Disks[i].Replicas = wire.UUID{byte(i + 1)}, []wire.Replica{{Config: g, LastInSync: g.Epoch}}
		if i >= inSync {
			node.Disks[i].Replicas[0].LastInSync = leftIn
		}
	}
	slices.Reverse(node.Disks[1:]) // the order must not matter, but the first disk becomes the primary
	server.Handle((&wire.GetNodeContents{}).Kind(), func(context.Context, *rpc.Request) (wire.Message, error) { return node, nil })
	server.Handle((&wire.ListLayers{}).Kind(), func(_ context.Context, r *rpc.Request) (wire.Message, error) {
		if r.Msg.(*wire.ListLayers).Disk[0] > 1 {
			return &wire.LayerPage{}, nil
		}
		return &wire.LayerPage{Generations: gens}, nil
	})
	server.Handle((&wire.ListChunks{}).Kind(), func(_ context.Context, r *rpc.Request) (wire.Message, error) {
		m := r.Msg.(*wire.ListChunks)
		pages.Add(1)
		before := func(c wire.ChunkSummary) bool { return c.Compare(m.From) < 0 }
		return &wire.ChunkPage{Chunks: slices.DeleteFunc(slices.Clone(disks[m.Disk[0]-1]), before)}, nil
	})
	return pages
}

func filesOf(t *testing.T, r *reconciliation) []filescan.FoundFile {
	t.Helper()
	all, _, _, err := filescan.Scan(r.tx, nil, 1000, func(*namespace.Inode) bool { return true })
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// After an inexact restore, a file without chunks would be empty. I-16
func TestARestoreFindsTheChunksThatARebuiltCatalogLacks(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		rebuilt, inSync, want int
		gen                   ashlar.Generation // of the layer on the first disk
	}{{1, 2, 1, 1}, {1, 1, 1, 1}, {2, 2, 1, 1}, {1, 1, 0, 2}, {1, 1, 0, wire.GenerationMerged}} {
		synctest.Test(t, func(t *testing.T) {
			chunk := wire.ChunkSummary{Size: ashlar.ChunkSizeFile, End: 1}
			chunk.Layer = ashlar.InPartition[ashlar.LayerID](key.VolumePartition, 100)
			disks := append(make([][]wire.ChunkSummary, c.rebuilt), []wire.ChunkSummary{chunk})
			reconcileWith(t, func(s handlers) {
				serveChunks(s, c.inSync, []wire.ObjectGen{{Layer: chunk.Layer, Gen: c.gen}}, disks...)
				s.Handle((&wire.GetContentEnd{}).Kind(), func(context.Context, *rpc.Request) (wire.Message, error) {
					return &wire.ContentEnd{}, nil
				})
				s.Handle((&wire.ListRebuiltGroups{}).Kind(), func(context.Context, *rpc.Request) (wire.Message, error) {
					return &wire.RebuiltGroups{Groups: []ashlar.PGID{1}}, nil
				})
			}, func(r *reconciliation) {
				if files := len(filesOf(t, r)); files != c.want {
					t.Errorf("%+v: the restore has found %d files", c, files)
				}
				if end, err := r.contentEnd(t.Context(), &placement.GroupSource{ID: 1, Disk: wire.UUID{1}}, &chunk); err != nil || end != chunk.End {
					t.Errorf("%+v: the content ends at %d: %v", c, end, err)
				}
			})
		})
	}
}

// I-15
func TestARestoreTakesALostChunkFromTheBestReplica(t *testing.T) {
	t.Parallel()
	k := wire.ChunkKey{Layer: ashlar.InPartition[ashlar.LayerID](key.VolumePartition, 100)}
	older, newer := wire.ChunkSummary{ChunkKey: k, Size: ashlar.ChunkSizeFile, End: 1}, wire.ChunkSummary{ChunkKey: k, Size: ashlar.ChunkSizeFile, End: 2}
	for inSync, worse := range map[int]wire.ChunkSummary{2: older, 3: {ChunkKey: k}} {
		synctest.Test(t, func(t *testing.T) {
			reconcileWith(t, func(s handlers) {
				serveChunks(s, inSync, nil, nil, []wire.ChunkSummary{newer}, []wire.ChunkSummary{worse})
				s.Handle((&wire.ListRebuiltGroups{}).Kind(), func(context.Context, *rpc.Request) (wire.Message, error) {
					return &wire.RebuiltGroups{Groups: []ashlar.PGID{1}}, nil
				})
			}, func(r *reconciliation) {
				if size := filesOf(t, r)[0].Inode.Attr.Size; size != uint64(newer.End) {
					t.Errorf("with %d replicas in sync, the file has %d bytes", inSync, size)
				}
			})
		})
	}
}

// The last node of a cluster that is stopped node by node has the only in-sync replicas. I-15, I-16
func TestARestoreTakesASizeFromAnOutOfSyncReplicaThatHasMissedNoWrite(t *testing.T) {
	t.Parallel()
	const size, end = 4 << 20, 5000
	k := wire.ChunkKey{Layer: ashlar.InPartition[ashlar.LayerID](key.VolumePartition, 100)}
	for changed, current := range map[ashlar.Epoch]bool{0: false, leftIn - 1: true, leftIn: true, leftIn + 1: false} {
		synctest.Test(t, func(t *testing.T) {
			reconcileWith(t, func(s handlers) {
				serveChunks(s, 1, nil, []wire.ChunkSummary{{ChunkKey: k}}, []wire.ChunkSummary{{ChunkKey: k, Size: size, End: end}})
				s.Handle((&wire.GetContentEpoch{}).Kind(), func(context.Context, *rpc.Request) (wire.Message, error) {
					return &wire.ContentEpoch{Epoch: changed}, nil
				})
				s.Handle((&wire.GetContentEnd{}).Kind(), func(_ context.Context, r *rpc.Request) (wire.Message, error) {
					return &wire.ContentEnd{End: end * uint32(r.Msg.(*wire.GetContentEnd).Disk[0]-1), Modified: 1}, nil
				})
			}, func(r *reconciliation) {
				source := &placement.GroupSource{ID: 1, Disk: wire.UUID{1}}
				content, err := r.contentEnd(t.Context(), source, &wire.ChunkSummary{ChunkKey: k})
				if got := filesOf(t, r)[0].Inode.Attr.Size; err != nil || (got == end) != current || (content == end) != current {
					t.Errorf("after a change in epoch %d, the size is %d and the content ends at %d: %v", changed, got, content, err)
				}
				r.replicas[1][1].Unverified = true
				if content, err := r.contentEnd(t.Context(), source, &wire.ChunkSummary{ChunkKey: k}); err != nil || content != 0 {
					t.Errorf("a replica that has lost power says that the content ends at %d: %v", content, err)
				}
			})
		})
	}
}

// A wrong chunk size would make the file unreadable once the header is repaired. I-15, I-16
func TestARestoreTakesADamagedChunkFromAnotherReplica(t *testing.T) {
	t.Parallel()
	const files, size, end = 20, 4 << 20, 5000
	chunks := func(s wire.ChunkSummary) (all []wire.ChunkSummary) {
		for i := range uint64(files) {
			s.Layer = ashlar.InPartition[ashlar.LayerID](key.VolumePartition, 100+i)
			all = append(all, s)
		}
		return all
	}
	intact, noHeader := chunks(wire.ChunkSummary{Size: size, End: end, Cover: size}), chunks(wire.ChunkSummary{})
	lostRecords := chunks(wire.ChunkSummary{Size: size, End: ashlar.RegionSize, LostRecords: true})
	older := chunks(wire.ChunkSummary{Size: size, End: 1, Cover: size})
	for name, c := range map[string]struct {
		inSync int
		disks  [][]wire.ChunkSummary
		want   uint64
	}{
		"no header":                       {2, [][]wire.ChunkSummary{noHeader, intact}, end},
		"lost records":                    {2, [][]wire.ChunkSummary{lostRecords, intact}, end},
		"second replica intact":           {3, [][]wire.ChunkSummary{noHeader, intact, lostRecords}, end},
		"third replica intact":            {3, [][]wire.ChunkSummary{noHeader, lostRecords, intact}, end},
		"other replica lacks the chunks":  {2, [][]wire.ChunkSummary{lostRecords, nil}, ashlar.RegionSize},
		"no replica intact":               {2, [][]wire.ChunkSummary{noHeader, lostRecords}, ashlar.RegionSize},
		"header on an outdated replica":   {1, [][]wire.ChunkSummary{noHeader, older}, size},
		"records on an outdated replica":  {1, [][]wire.ChunkSummary{lostRecords, older}, ashlar.RegionSize},
		"in-sync and outdated are intact": {2, [][]wire.ChunkSummary{noHeader, intact, older}, end},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var pages *atomic.Int32
				reconcileWith(t, func(s handlers) { pages = serveChunks(s, c.inSync, nil, c.disks...) }, func(r *reconciliation) {
					all := filesOf(t, r)
					if len(all) != files || int(pages.Load()) > 1+len(c.disks) {
						t.Fatalf("the restore has found %d files in %d pages", len(all), pages.Load())
					}
					for _, f := range all {
						if got, chunkSize := f.Inode.Attr.Size, f.Inode.Object.Layout.ChunkSize; got != c.want || chunkSize != size {
							t.Fatalf("a file has %d bytes in chunks of %d, want %d in chunks of %d", got, chunkSize, c.want, size)
						}
					}
				})
			})
		})
	}
}
