//go:build linux

package smb

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/socket/diag"
)

const (
	// probeMax is how long an answer may take: longer than CTDB stands still when a node is lost.
	probeMax = 6 * time.Second
	// againMax is how long a child that has been silent so long may take to answer one more question.
	againMax = 2 * time.Second
	// awaitEvery is how often a child that starts is asked.
	awaitEvery = 200 * time.Millisecond
)

// await asks until there is an answer, or a reason to give up.
func await(ctx context.Context, hopeless func() error, answers func(context.Context) error) error {
	for {
		if err := hopeless(); err != nil {
			return err
		}
		err := answers(ctx)
		if err == nil {
			return nil
		}
		if !clock.Sleep(ctx, clock.Real, awaitEvery) {
			return err
		}
	}
}

// errHangs ends an instance at once, because other gateways wait for the records that its ctdbd holds.
var errHangs = errors.New("ctdbd is not responding")

// ctdbAnswers tells whether this node takes part in CTDB's cluster.
func ctdbAnswers(ctx context.Context) error {
	err := ctdbTool(ctx, "nodestatus")
	if errors.Is(ctx.Err(), context.DeadlineExceeded) && err != nil { // it may have waited for another node
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), againMax)
		defer cancel()
		if ctdbTool(ctx, "pnn") != nil {
			return errHangs
		}
	}
	if err != nil {
		return fmt.Errorf("ctdbd is unhealthy (check that the gateways can reach each other on TCP port 4379): %w", err)
	}
	return nil
}

func winbindAnswers(ctx context.Context) error {
	_, err := tool(ctx, "wbinfo", "--ping")
	return err
}

// smbdAnswers sends NEGOTIATE. A refusal is an answer too.
//
// With Samba 4.25, the process for a new connection replies only when CTDB is available. That takes long when
// another gateway hangs, and must not restart this one. It is therefore enough that smbd accepts the connection.
// The share probe notices processes that never reply.
func smbdAnswers(ctx context.Context) error {
	var from netip.AddrPort
	err := withSMB(ctx, "127.0.0.1", func(c *smbConn) error {
		from = c.local
		return c.negotiate()
	})
	if _, refused := errors.AsType[ntStatus](err); refused || err != nil && ctx.Err() != nil && diag.Accepted(port, from) {
		return nil
	}
	return err
}
