//go:build integration

package protocols

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar/test/harness"
)

const (
	// pieceSize is no multiple of 4 KiB, so that two pieces of a file or image share a block.
	pieceSize = 300<<10 + 512
	// phasePieces is the least number of pieces that each client writes before the leader is killed,
	// and again afterwards. Together they are larger than a chunk of an image.
	phasePieces = 8
)

// piece returns the data of a client's piece. No two pieces are alike.
func (c *client) piece(i int) []byte {
	data := make([]byte, pieceSize)
	rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, c.name, i))).Read(data)
	return data
}

// writeNext writes one more piece.
func (c *client) writeNext(ctx context.Context, failover bool) (err error) {
	write := func() error { return c.write(ctx, c.acknowledged, c.piece(c.acknowledged)) }
	if failover && c.reconnects {
		err = harness.Poll(ctx, harness.HangTimeout, write)
	} else {
		err = write()
	}
	if err != nil {
		return fmt.Errorf("cannot write piece %d through %s: %w", c.acknowledged, c.name, err)
	}
	c.acknowledged++
	return nil
}

// verify reads every acknowledged byte.
func (c *client) verify(ctx context.Context, t *testing.T, when string) {
	got, err := c.read(ctx, c.acknowledged)
	if err != nil || len(got) != c.acknowledged*pieceSize {
		t.Errorf("wrong data through %s %s: read %d of %d bytes: %v", c.name, when, len(got), c.acknowledged*pieceSize, err)
		return
	}
	for i := range c.acknowledged {
		if !bytes.Equal(got[i*pieceSize:][:pieceSize], c.piece(i)) {
			t.Errorf("wrong data through %s %s: piece %d of %d differs", c.name, when, i, c.acknowledged)
		}
	}
}

// The leader is also a chunkserver, the gateway of all clients, and the owner of the LUN.
func TestWritesOfEveryProtocolSurviveTheLossOfTheLeader(t *testing.T) {
	s := startSite(t)
	clients := s.connect(s.configure(""))
	leader := s.leader()
	s.eventually(fmt.Sprintf("ashlar address move $ADDRESS %[1]s; ashlar image own iscsi %[1]s; smbclient -N //$ADDRESS/smb -c ls", leader.Name))
	ctx, cancel := context.WithTimeout(t.Context(), 2*harness.HangTimeout)
	defer cancel()

	for _, c := range clients {
		for range phasePieces {
			s.check(c.writeNext(ctx, false))
		}
	}

	// The leader is killed while all clients are writing.
	var killed atomic.Bool
	var started sync.WaitGroup
	var writers errgroup.Group
	for _, c := range clients {
		started.Add(1)
		writers.Go(func() error {
			err := c.writeNext(ctx, false)
			started.Done()
			for after := 0; err == nil && after < phasePieces; {
				if killed.Load() {
					after++
				}
				err = c.writeNext(ctx, true)
			}
			return err
		})
	}
	started.Wait()
	s.check(syscall.Kill(leader.NodePID(), syscall.SIGKILL))
	killed.Store(true)
	if err := writers.Wait(); err != nil {
		t.Error(err)
	}
	for _, c := range clients {
		t.Logf("%s has written %d pieces", c.name, c.acknowledged)
		c.verify(ctx, t, "without the former leader")
	}

	// The address stays where it is, because a move would interrupt the reads.
	s.sh("ashlar address move $ADDRESS --auto")
	s.check(leader.Start())
	s.eventually("ashlar status --wait; ashlar smb status --wait; smbclient -N //$ADDRESS/smb -c ls")
	for _, c := range clients {
		c.verify(ctx, t, "after the former leader has returned")
	}
}
