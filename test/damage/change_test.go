//go:build integration

package damage

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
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
		time.Sleep(20 * time.Second) // a merge may wait for the other replicas
		return nil
	}
	return c.await(ctx, idle)
}

// I-15, I-16, I-17
func TestChangesOfDamagedChunks(t *testing.T) {
	workers := newPool(t)
	f := workers.run(t, job{}).Fixture
	for i, s := range scenarios {
		for _, c := range diskCases(t, f, f.trees(s.powerLoss)) {
			if c.area != wholeNode || s.excludes(c) || !*allFlag && choose(c.name, len(scenarios)) != i {
				continue
			}
			t.Run(fmt.Sprint(c.name, "/", s.name), func(t *testing.T) {
				t.Parallel()
				t.Logf("damaged: %s", c.paths)
				tr := plan{scenario: s, cases: []*damageCase{c}}.trial(f)
				tr.ChangeFirst = true
				workers.run(t, job{Trial: tr})
			})
		}
	}
}
