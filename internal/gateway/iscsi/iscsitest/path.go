package iscsitest

import (
	"context"
	"fmt"
	"time"
)

// again is how long a command waits that is sent again.
const again = time.Millisecond

// Path is an initiator's way through one portal. It logs in when it has to.
type Path struct {
	Addr     string
	Login    Options
	Patience time.Duration // for each answer
	Conn     *Conn         // nil while it is not logged in
}

// Close closes the connection, if there is one, without a logout.
func (p *Path) Close() {
	if p.Conn != nil {
		_ = p.Conn.Close()
		p.Conn = nil
	}
}

// Again tells whether a machine sends a command again that ended so, without a word to
// its programs: BUSY, TASK SET FULL, TASK ABORTED, and the sense keys NOT READY, UNIT
// ATTENTION and ABORTED COMMAND.
func (r *Result) Again() bool {
	switch r.Status {
	case 0x08, 0x28, 0x40:
		return true
	case 0x02:
		return len(r.Sense) > 2 && (r.Sense[2]&0xf == 0x2 || r.Sense[2]&0xf == 0x6 || r.Sense[2]&0xf == 0xb)
	}
	return false
}

// DiskError is how a command ended where a machine tells its programs of an error.
type DiskError struct{ *Result }

func (e DiskError) Error() string { return fmt.Sprintf("status %#x, sense % x", e.Status, e.Sense) }

// Try sends a command once, unless there is a unit attention to be heard first.
func (p *Path) Try(ctx context.Context, cmd *Command) (*Result, error) {
	for {
		if p.Conn == nil {
			conn, err := Dial(ctx, p.Addr, p.Login)
			if err != nil {
				return nil, err
			}
			p.Conn = conn
		}
		p.Conn.SetDeadline(time.Now().Add(p.Patience))
		c := *cmd
		r, err := p.Conn.Do(&c)
		if err != nil {
			p.Close()
			return nil, err
		}
		if r.Status != 2 || len(r.Sense) < 3 || r.Sense[2]&0xf != 6 {
			return r, nil
		}
	}
}

// Do sends a command until it succeeds, or ctx ends. It fails with a DiskError where a
// machine gives up, too.
func (p *Path) Do(ctx context.Context, cmd *Command) ([]byte, error) {
	t := time.NewTicker(again)
	defer t.Stop()
	for {
		if r, err := p.Try(ctx, cmd); err == nil && r.Status == 0 {
			return r.In, nil
		} else if err == nil && !r.Again() {
			return nil, DiskError{r}
		}
		select {
		case <-t.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
