package chunkserver

import (
	"bytes"
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// forbiddenLog fails a test if a log line contains a text.
type forbiddenLog struct {
	t    *testing.T
	text string
}

func (l forbiddenLog) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(l.text)) {
		l.t.Errorf("unexpected log line: %s", line)
	}
	return len(line), nil
}

func TestAWriteWhoseRepairIsCanceledLogsNoDiskFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 2, func(n *node) {
			n.patience = time.Millisecond
			n.log = slog.New(slog.NewTextHandler(forbiddenLog{t, "a write failed"}, nil))
		})
		data := c.makeGroupWithData(0, 1)
		c.awaitCommits()
		c.leave(1)
		paused, resume := context.WithCancel(t.Context())
		defer resume()
		var attached, asked atomic.Bool
		c.nodes[1].intercept = func(m wire.Message) error {
			if isMessage[*wire.SyncCopies](m) && paused.Err() == nil {
				attached.Store(true)
				return ashlar.NotReady
			}
			if readsChunk(m) && !asked.Swap(true) {
				c.change(1, func(*ashlar.Group) {})
				<-paused.Done()
			}
			return nil
		}
		c.nodes[1].start()
		c.eventually("the replica is attached", attached.Load)
		c.nodes[0].damageChunk(t, 5, "record")
		c.mustWrite(1, 5, 0, 32*4096, data)
		if !asked.Load() {
			t.Fatal("the write has not started a repair")
		}
	})
}
