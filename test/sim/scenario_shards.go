package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

const (
	// shardRebuildMax is the target for a disk of the reference site that has only shards of the code 4+2.
	shardRebuildMax = 12 * time.Hour
	// modelShard is the size of a shard in the model, and shardsEach their number on a disk.
	modelShard, shardsEach = 64 << 10, 96
)

// isShardData is isChunkData for the shards of the model.
func isShardData(name string, off int64) bool {
	return strings.Contains(name, "/"+shardstore.DirName+"/") && off >= ashlar.BlockSize && off < ashlar.BlockSize+modelShard
}

// loseShards measures the rebuild of one disk with encoded data. It scales the time by the bytes that the disk had.
func (s site) loseShards(conf Config, report io.Writer) error {
	code := wire.Code{Data: 4, Parity: 2}
	conf.Replicas = int(code.Parity) + 1
	r, st, err := s.boot(conf, modelShard*uint32(code.Data))
	if err != nil {
		return err
	}
	if err := errors.Join(r.fillTier(st, code), r.limitBandwidth()); err != nil {
		return err
	}
	lost := st.Disks[len(st.Disks)/2].ID
	_, d := r.c.diskOf(st, lost)
	store := shardstore.New(shardstore.Config{FS: d.mem, Dir: d.path})
	if err := store.Load(); err != nil {
		return err
	}
	shards, _, err := store.List(shardstore.Query{Limit: 100 * shardsEach})
	if err = errors.Join(err, r.breakDisk(st, lost, time.Second)); err != nil {
		return err
	}
	began, scale := time.Now(), siteFill*siteDiskBytes/float64(len(shards)*modelShard)/bandwidthScale
	if err := r.awaitStatus(time.Duration(3*float64(shardRebuildMax)/scale), time.Second, isRedundant); err != nil {
		return err
	}
	took := time.Duration(float64(time.Since(began)) * scale).Round(time.Minute)
	fmt.Fprintf(report, "one of %d disks, with %d shards in %d sets, is rebuilt in the equivalent of %v\n", len(st.Disks), len(shards), len(store.Holdings()), took)
	miss := missed{r.c.noneDropped(lost)}
	miss.unless(took <= shardRebuildMax, "the rebuild took the equivalent of %v, which is more than %v", took, shardRebuildMax)
	return miss.err()
}

// fillTier writes whole chunks to all groups, and waits until they are encoded.
func (r *run) fillTier(st *wire.Status, code wire.Code) error {
	ctx, cancel := context.WithTimeout(context.Background(), setupLimit)
	defer cancel()
	ref, err := r.newObject(ctx, "data")
	if err != nil {
		return err
	}
	// A block that ends with a zero would stay on the replicas.
	data := bytes.Repeat([]byte{1}, modelShard*int(code.Data))
	var writers errgroup.Group
	writers.SetLimit(len(st.Disks))
	for i := range len(st.Disks) * shardsEach / code.Shards() {
		writers.Go(func() error {
			g, chunk := st.Groups[i%len(st.Groups)], i/len(st.Groups)
			return r.admin.store.WriteAt(ctx, inGroup(*ref, ashlar.PGID(g.ID)), data, uint64(chunk*len(data)), wire.WriteSync)
		})
	}
	if err := errors.Join(writers.Wait(), r.administer(&wire.ForceTier{SetTier: wire.SetTier{Pool: placement.DefaultPool, Code: code, AfterMs: 1000}})); err != nil {
		return fmt.Errorf("fill the tier: %w", err)
	}
	return r.awaitStatus(setupLimit, time.Second, func(st *wire.Status) error {
		if slices.ContainsFunc(st.Tiers, func(t report.TierStatus) bool { return t.Partial || t.HotBytes > 0 || t.ColdBytes == 0 }) {
			return fmt.Errorf("the data is not encoded: %+v", st.Tiers)
		}
		return isRedundant(st)
	})
}
