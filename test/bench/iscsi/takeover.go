package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/tools/devcluster"
	"github.com/ashlarfs/ashlar/test/bench/figures"
	"github.com/ashlarfs/ashlar/test/harness"
)

// takeoverFigure is how long an initiator waits when the gateway that has its image
// is lost, if it sends everything again by another path at once.
const takeoverFigure = "takeover"

const (
	takeoverTarget = "iqn.2026-01.org.example:takeover"
	takeoverImage  = "default/takeover" // two copies, on any of the three nodes
	// takeoverChunks are so many that every disk has some of the image.
	takeoverChunks = 16
	chunkSize      = 4 << 20
	blockSize      = 4096
	// patience is for what takes seconds at worst.
	patience = time.Minute
)

// faults are the ways to lose a gateway, with all else that its node does, and the
// longest that a takeover may last then.
var faults = []struct {
	name string
	sig  syscall.Signal
	mend string // verb of `ashlar dev`
	most time.Duration
}{
	{"kill -9", syscall.SIGKILL, "start", 2 * time.Second},
	{"SIGSTOP", syscall.SIGSTOP, "resume", 7 * time.Second},
}

// takeovers has the gateway that has an image be lost, n times by each fault. In every
// second of them its node leads the masters, too.
func (c *cluster) takeovers(ctx context.Context, n int) (missed []string, err error) {
	for _, args := range [][]string{
		{"image", "create", takeoverImage, "--size", strconv.Itoa(takeoverChunks * chunkSize)},
		{"target", "create", takeoverTarget, "--lun", takeoverImage, "--allow", "ALL"},
	} {
		if _, err := c.Run(ctx, args...); err != nil {
			return nil, err
		}
	}
	var res figures.Results
	var names []string
	var limits []figures.Limit
	for _, f := range faults {
		names = append(names, f.name)
		limits = append(limits, figures.Limit{Figure: takeoverFigure, Subject: f.name, Most: f.most.Seconds()})
		for i := range n {
			took, err := c.takeover(ctx, i%2 == 0, f.sig, f.mend)
			if err != nil {
				return nil, fmt.Errorf("takeover after %s: %w", f.name, err)
			}
			fmt.Fprintf(os.Stderr, "benchiscsi: takeover %d of %d after %s: %.2f s, at %s\n", i+1, n, f.name, took.Seconds(), time.Now().Format(time.TimeOnly))
			res.Add(f.name, []figures.Figure{{Name: takeoverFigure, Unit: "s", Value: took.Seconds()}})
		}
	}
	res.Print(os.Stdout, names, nil)
	return res.Exceeded(limits), nil
}

// takeover loses the gateway that has the image once, and returns after how long
// every chunk could be written again by another path. What was written before must be
// there.
func (c *cluster) takeover(ctx context.Context, leads bool, sig syscall.Signal, mend string) (took time.Duration, err error) {
	nodes, owner, next, err := c.prepare(ctx, leads)
	if err != nil {
		return 0, err
	}
	before, after := pathTo(nodes[owner]), pathTo(nodes[next])
	defer before.Close()
	defer after.Close()
	value := uint64(time.Now().UnixNano())
	for _, p := range []*iscsitest.Path{after, before} { // so that both are logged in
		if err := writeAll(ctx, p, value); err != nil {
			return 0, err
		}
	}
	began := time.Now()
	if err := syscall.Kill(nodes[owner].PID, sig); err != nil {
		return 0, err
	}
	err = writeAll(ctx, after, value+1)
	took = time.Since(began)
	if err == nil {
		err = checkAll(ctx, after, value, value+1)
	}
	back := c.RunDev(ctx, mend, owner)
	return took, errors.Join(err, back)
}

// prepare waits until all nodes serve and every copy is there, and has a gateway take
// the image: that on the node that leads, or one on another.
func (c *cluster) prepare(ctx context.Context, leads bool) (nodes map[string]devcluster.NodeStatus, owner, next string, err error) {
	err = harness.Await(ctx, "all gateways serve", func() bool { return c.allServe(ctx) })
	if err != nil {
		return nil, "", "", err
	}
	if _, err := c.Run(ctx, "status", "--wait"); err != nil {
		return nil, "", "", err
	}
	nodes, leader, err := c.nodes(ctx)
	if err != nil {
		return nil, "", "", err
	}
	others := slices.DeleteFunc([]string{"n1", "n2", "n3"}, func(n string) bool { return n == leader })
	if owner, next = leader, others[0]; !leads {
		owner, next = others[0], others[1]
	}
	err = harness.Await(ctx, owner+" has the image", func() bool {
		_, err := c.Run(ctx, "image", "own", takeoverImage, owner) // which waits a while itself
		return err == nil
	})
	return nodes, owner, next, err
}

func (c *cluster) allServe(ctx context.Context) bool {
	b, err := c.Run(ctx, "gateway", "list", "-json")
	var all []admin.GatewayInfo
	if err != nil || json.Unmarshal([]byte(b), &all) != nil {
		return false
	}
	return !slices.ContainsFunc(all, func(g admin.GatewayInfo) bool { return g.State() != "serves" })
}

func pathTo(n devcluster.NodeStatus) *iscsitest.Path {
	return &iscsitest.Path{Addr: n.Portal, Login: iscsitest.Options{Target: takeoverTarget}, Patience: patience}
}

// command reads or writes the first blocks of a chunk, after as many as skip says.
func command(op byte, chunk, skip int) iscsitest.Command {
	cdb := make([]byte, 16)
	cdb[0] = op
	binary.BigEndian.PutUint64(cdb[2:], uint64(chunk*chunkSize+skip*blockSize)/512)
	binary.BigEndian.PutUint32(cdb[10:], blockSize/512)
	return iscsitest.Command{LUN: [8]byte{1: 1}, CDB: cdb}
}

// writeAll writes a block of each chunk, one after the other, until each is answered.
func writeAll(ctx context.Context, p *iscsitest.Path, value uint64) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for i := range takeoverChunks {
		cmd := command(0x8a, i, int(value%2))
		cmd.Out = binary.BigEndian.AppendUint64(make([]byte, 0, blockSize), value)[:blockSize]
		if _, err := p.Do(ctx, &cmd); err != nil {
			return fmt.Errorf("writing chunk %d: %w", i, err)
		}
	}
	return nil
}

// checkAll looks whether the blocks hold what was written there last.
func checkAll(ctx context.Context, p *iscsitest.Path, values ...uint64) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for i := range takeoverChunks {
		for _, value := range values {
			cmd := command(0x88, i, int(value%2))
			cmd.In = blockSize
			in, err := p.Do(ctx, &cmd)
			if err != nil {
				return fmt.Errorf("reading chunk %d: %w", i, err)
			}
			if got := binary.BigEndian.Uint64(in); got != value {
				return fmt.Errorf("chunk %d holds %d after a takeover, where %d was written", i, got, value)
			}
		}
	}
	return nil
}
