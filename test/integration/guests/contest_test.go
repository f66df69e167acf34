//go:build integration

package guests

import (
	"bufio"
	"bytes"
	"context"
	bin "encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	blockSize = 4096
	// A holder writes the first so many blocks in a circle.
	blocksWritten = 256
	// writesPerTry is how much more often the lock's holder writes than others ask for it.
	writesPerTry = 5
)

// holder is the program of that name in a guest.
type holder struct {
	conn    net.Conn
	answers *bufio.Reader
}

func (g *Guest) holder(program string) *holder {
	g.t.Helper()
	g.Put(program, "/tmp/holder")
	// A signal, by which Go preempts, would break off a lock of NLM.
	_, conn := g.Converse("GODEBUG=asyncpreemptoff=1 /tmp/holder /mnt/contested 2>/dev/console")
	return &holder{conn, bufio.NewReader(conn)}
}

// do has one line carried out, and returns how long that took in the guest.
func (h *holder) do(line string) (took time.Duration, err error) {
	var errno syscall.Errno
	if err = h.conn.SetDeadline(time.Now().Add(slow)); err == nil {
		_, err = fmt.Fprintln(h.conn, line)
	}
	if err == nil {
		_, err = fmt.Fscanln(h.answers, &errno, &took)
	}
	if err == nil && errno != 0 {
		err = errno
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", line, err)
	}
	return took, err
}

// contest is a file that one guest has locked and writes, while the other and the mount try to lock it.
type contest struct {
	*site
	every        time.Duration // a write
	owner, rival *holder
	file         *os.File // at the mount
	blocks       [blocksWritten]uint64
	writes       uint64
	refusals     atomic.Int64
}

func (s *site) contest(every time.Duration) *contest {
	s.t.Helper()
	f, err := os.Create(filepath.Join(s.here, "contested"))
	s.must(err)
	s.t.Cleanup(func() { f.Close() })
	s.must(f.Truncate(blocksWritten * blockSize))
	program := made(s.t, "go", "build", "-C", "holder", "-o")
	c := &contest{site: s, every: every, file: f, owner: s.guests[0].holder(program), rival: s.guests[1].holder(program)}
	_, err = c.owner.do("lock")
	s.must(err)
	return c
}

// during has the contest go on while f runs, and until everybody was answered after that. It returns the longest that
// a write took. An error, a second holder or a write that is not in the file ends the test.
func (c *contest) during(f func()) (stall time.Duration) {
	c.t.Helper()
	write := func() error {
		c.writes++
		c.blocks[c.writes%blocksWritten] = c.writes
		took, err := c.owner.do(fmt.Sprint("write ", c.writes%blocksWritten, c.writes))
		stall = max(stall, took)
		return err
	}
	c.must(write())
	stall = 0
	ctx, over := context.WithCancel(c.t.Context())
	defer over()
	var all sync.WaitGroup
	var errs [3]error
	all.Go(func() { errs[0] = repeat(ctx, c.every, write) })
	all.Go(func() {
		errs[1] = repeat(ctx, writesPerTry*c.every, func() error {
			_, err := c.rival.do("lock")
			return c.refused("the other guest", err)
		})
	})
	all.Go(func() {
		errs[2] = repeat(ctx, writesPerTry*c.every, func() error {
			return c.refused("the mount", syscall.FcntlFlock(c.file.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK}))
		})
	})
	f()
	over()
	all.Wait()
	c.must(errors.Join(errs[:]...))
	c.compare()
	return stall
}

// repeat calls f until it fails, the last time after ctx has ended.
func repeat(ctx context.Context, every time.Duration, f func() error) error {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for ; ctx.Err() == nil; <-tick.C {
		if err := f(); err != nil {
			return err
		}
	}
	return f()
}

func (c *contest) refused(who string, err error) error {
	switch {
	case err == nil:
		return fmt.Errorf("%s got the lock that a guest holds", who)
	case !errors.Is(err, syscall.EAGAIN):
		return fmt.Errorf("%s: %w", who, err)
	}
	c.refusals.Add(1)
	return nil
}

// compare reads the file at the mount: each block has the last write that was answered (I-7).
func (c *contest) compare() {
	c.t.Helper()
	all := make([]byte, blocksWritten*blockSize)
	_, err := c.file.ReadAt(all, 0)
	c.must(err)
	for i, n := range c.blocks {
		if got := all[i*blockSize:][:blockSize]; !bytes.Equal(got, bytes.Repeat(bin.BigEndian.AppendUint64(nil, n), blockSize/8)) {
			c.t.Fatalf("block %d is not write %d; it begins as write %d", i, n, bin.BigEndian.Uint64(got))
		}
	}
}

// handOver gives the lock to the other guest: what has outlived heads can still be given back.
func (c *contest) handOver() {
	c.t.Helper()
	_, err := c.owner.do("unlock")
	c.must(err)
	c.owner, c.rival = c.rival, c.owner
	_, err = c.owner.do("lock")
	c.must(err)
}
