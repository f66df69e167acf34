//go:build integration

package e2e

import (
	"context"
	endian "encoding/binary"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

const (
	gatewayTarget = "iqn.2026-01.com.example:killed"
	// gatewayBlocks of 4 KiB are written again and again.
	gatewayBlocks = 512
	gatewayBlock  = 4096
	// gatewayMore is how many writes show that it goes on.
	gatewayMore = 100
)

// initiator writes through whichever portal lets it in, and knows what every
// block should hold. It does as a machine with multipath does: it leaves a gateway that
// asks it to, and fails where that machine would tell its programs of an error.
type initiator struct {
	c       *cluster
	portals []string
	now     int // which of them is in use
	login   iscsitest.Options
	luns    int // blocks are spread over, from LUN 1 on
	first   int // block that is its own; others before it may be anybody's
	conn    *iscsitest.Conn
	holds   [gatewayBlocks]uint64
	done    atomic.Uint64
	asked   int // how often a gateway asked it to log out
	broken  int // how many commands had no answer
}

// command runs a command until it succeeds, logging in again when it has to.
func (i *initiator) command(ctx context.Context, cmd *iscsitest.Command) ([]byte, error) {
	for ctx.Err() == nil {
		if i.conn == nil {
			conn, err := iscsitest.Dial(ctx, i.portals[i.now%len(i.portals)], i.login)
			if err != nil {
				i.now++
				continue
			}
			i.conn = conn
		}
		once := *cmd
		r, err := i.conn.Do(&once)
		if err == nil {
			err = i.obey()
		}
		if err != nil {
			i.broken++
			i.leave()
		}
		switch {
		case r == nil:
		case r.Status == 0:
			return r.In, nil
		case !r.Again():
			return nil, iscsitest.DiskError{Result: r}
		}
	}
	return nil, ctx.Err()
}

// obey logs out if the gateway has asked for it (RFC 7143 §11.9.1).
func (i *initiator) obey() error {
	for _, e := range i.conn.Events {
		if pdu.Event(e.Header[36]) == pdu.LogoutWanted {
			i.asked++
			if _, err := i.conn.Logout(0, i.conn.CID); err != nil {
				return err
			}
			i.leave()
			return nil
		}
	}
	return nil
}

// leave closes the connection; the next one is to another gateway.
func (i *initiator) leave() {
	_ = i.conn.Close()
	i.conn = nil
	i.now++
}

// lun is where a block is.
func (i *initiator) lun(block int) [8]byte { return [8]byte{1: byte(1 + block%i.luns)} }

func rw16(op byte, block, n int) []byte {
	cdb := make([]byte, 16)
	cdb[0] = op
	endian.BigEndian.PutUint64(cdb[2:], uint64(block)*gatewayBlock/512)
	endian.BigEndian.PutUint32(cdb[10:], uint32(n)*gatewayBlock/512)
	return cdb
}

// write writes blocks until ctx ends. The last of them is written for sure.
func (i *initiator) write(ctx context.Context) error {
	for n := i.done.Load() + 1; ctx.Err() == nil; n++ {
		b := rand.IntN(gatewayBlocks)
		data := make([]byte, gatewayBlock)
		endian.BigEndian.PutUint64(data, n)
		endian.BigEndian.PutUint64(data[gatewayBlock-8:], n)
		if _, err := i.command(i.c.Ctx, &iscsitest.Command{LUN: i.lun(b), CDB: rw16(0x8a, i.first+b, 1), Out: data}); err != nil {
			return err
		}
		i.holds[b] = n
		i.done.Add(1)
	}
	return nil
}

// verify reads every block.
func (i *initiator) verify(ctx context.Context) error {
	for b, want := range i.holds {
		in, err := i.command(ctx, &iscsitest.Command{LUN: i.lun(b), CDB: rw16(0x88, i.first+b, 1), In: gatewayBlock})
		if err != nil {
			return err
		}
		if endian.BigEndian.Uint64(in) != want || endian.BigEndian.Uint64(in[gatewayBlock-8:]) != want {
			return errors.New("a block is not what was written last")
		}
	}
	return nil
}

// serveKilled serves an image to an initiator that has to prove who it is, and has
// it write. stop ends that and verifies what is there.
func (c *cluster) serveKilled() (i *initiator, stop func()) {
	c.T.Helper()
	secret := filepath.Join(c.Dir, "chap")
	c.Check(os.WriteFile(secret, []byte("twelve letters\n"), 0o600))
	c.Ashlar("image", "create", "default/killed", "--size", "16MiB")
	c.Ashlar("target", "create", gatewayTarget, "--lun", "default/killed", "--allow", "127.0.0.0/8")
	c.Ashlar("target", "account", "add", "writer", "--secret-file", secret)
	c.Ashlar("target", "account", "bind", "writer", gatewayTarget)
	i = &initiator{c: c, luns: 1, login: iscsitest.Options{Target: gatewayTarget, User: "writer", Secret: "twelve letters"}}
	for _, n := range c.DevStatus().Nodes {
		if n.Portal != "" {
			i.portals = append(i.portals, n.Portal)
		}
	}
	return i, i.start()
}

// start has it write. stop ends that and verifies what is there.
func (i *initiator) start() (stop func()) {
	ctx, cancel := context.WithCancel(i.c.Ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := i.write(ctx); err != nil && i.c.Ctx.Err() == nil {
			i.c.T.Errorf("the initiator fails: %v", err)
		}
	}()
	return func() {
		i.c.T.Helper()
		cancel()
		<-ended
		i.c.Check(i.verify(i.c.Ctx))
		i.c.T.Logf("%d writes; asked to log out %d times, %d commands without an answer", i.done.Load(), i.asked, i.broken)
	}
}

// goesOn waits until more is written.
func (i *initiator) goesOn() {
	i.c.T.Helper()
	was := i.done.Load()
	i.c.Eventually("the initiator goes on", func() bool { return i.done.Load() >= was+gatewayMore })
}

// TestAGatewayIsKilledUnderInitiators: the gateway that serves is killed with -9
// while an initiator writes, the other goes on, the first comes back and has its
// turn when that one is killed. Nothing acknowledged is lost, and no late write
// lands (I-5, I-7).
func TestAGatewayIsKilledUnderInitiators(t *testing.T) {
	c := start(t, "--gateways", "2")
	i, stop := c.serveKilled()
	i.goesOn()
	serving := "n1"
	if c.Ashlar("target", "portal", "list") == i.portals[1]+"\n" {
		serving = "n2"
	}
	for range 2 {
		step(t, serving+" serves and is killed", func() {
			c.Dev("kill", serving)
			i.goesOn()
			c.restart(serving)
			c.AwaitRedundancy()
		})
		serving = map[string]string{"n1": "n2", "n2": "n1"}[serving]
	}
	stop()
}

// TestTheOnlyGatewayIsKilledAndComesBack: initiators wait for it, and find
// everything as it was.
func TestTheOnlyGatewayIsKilledAndComesBack(t *testing.T) {
	c := start(t, "--gateways", "1")
	i, stop := c.serveKilled()
	i.goesOn()
	c.Dev("kill", "n1")
	was := i.done.Load()
	c.restart("n1")
	c.Eventually("it is served again", func() bool { return i.done.Load() >= was+gatewayMore })
	stop()
}
