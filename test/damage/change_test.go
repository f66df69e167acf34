//go:build integration

package damage

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// change truncates, clones and merges the damaged data. None of that may fail (I-17).
// Unless the victim is alone, neither may a write of a part of a block.
func (t *trial) change(ctx context.Context, c *cluster) error {
	if !t.ChangeFirst {
		return nil
	}
	w := &t.Content
	err := errors.Join(
		w.truncateFile(ctx, c.client, "wide/overwritten", 70*kib+100),
		w.truncateFile(ctx, c.client, "wide/overwritten", 80*kib),
		w.truncateFile(ctx, c.client, "wide/sparse", 1801*kib),
		w.cloneFile(ctx, c.client, "narrow/multi-chunk", "narrow/copy"),
		w.writeFile(ctx, c.client, "narrow/copy", 68*kib, 4*kib),
		w.truncateFile(ctx, c.client, "narrow/copy", 75*kib),
		w.removeFile(ctx, c.client, "narrow/multi-chunk"),
		w.truncateFile(ctx, c.client, "narrow/merged", 4*kib+500),
		w.writeFile(ctx, c.client, "narrow/truncated", 0, 4*kib),
		c.client.DeleteImage(ctx, "clone", false),
		c.client.DeleteImageSnapshot(ctx, "image@snapshot"),
	)
	delete(w.Images, "clone")
	delete(w.Images, "image@snapshot")
	if t.Delays != victimAlone {
		err = errors.Join(err, w.writeFile(ctx, c.client, "wide/small", 300, 10), w.writeImage(ctx, c.client, "image", 512, 5*kib, 65*kib))
	}
	if err != nil {
		return err
	}
	if t.Delays == victimAlone {
		time.Sleep(20 * time.Second) // virtual time: a merge starts, but may wait for the other replicas
		return nil
	}
	return c.await(ctx, idle)
}

// drain moves the replicas off the second node, and waits until it has deleted them. They may be the only
// intact copies of the victim's chunks (I-16).
func (t *trial) drain(ctx context.Context, c *cluster) error {
	if !t.DrainFirst {
		return nil
	}
	name := nodeNames[victim+1]
	if err := c.await(ctx, func(*wire.Status) error { _, err := c.client.Admin().DrainNode(ctx, name); return err }); err != nil {
		return err
	}
	return c.await(ctx, func(st *wire.Status) error {
		for _, d := range st.Disks {
			if d.Node == name && (d.Groups > 0 || d.Chunks > 0) {
				return fmt.Errorf("%s still has %d groups and %d chunks", name, d.Groups, d.Chunks)
			}
		}
		return redundant(st)
	})
}

// I-15, I-16, I-17
func TestChangesOfDamagedChunks(t *testing.T) {
	runChunkCases(t, scenarios, func(tr *trial) { tr.ChangeFirst = true })
}

// I-15, I-16
func TestDrainBesideDamagedChunks(t *testing.T) {
	runChunkCases(t, scenarios[:4], func(tr *trial) { tr.DrainFirst = true })
}

// runChunkCases runs each case of chunk files and directories in one of the scenarios, or with -all in each.
func runChunkCases(t *testing.T, scenarios []scenario, adjust func(*trial)) {
	workers := newPool(t)
	f := workers.run(t, job{}).Fixture
	for i, s := range scenarios {
		for _, c := range diskCases(t, f, f.trees(s.powerLoss)) {
			if c.area != wholeNode || s.excludes(c) || !*allFlag && choose(c.name, len(scenarios)) != i {
				continue
			}
			t.Run(c.name+"/"+s.name, func(t *testing.T) {
				t.Parallel()
				t.Logf("damaged: %s", c.paths)
				tr := plan{scenario: s, cases: []*damageCase{c}}.trial(f)
				adjust(tr)
				workers.run(t, job{Trial: tr})
			})
		}
	}
}
