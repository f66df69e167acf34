package main

import (
	"context"
	"syscall"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

// fault makes a node fail; undo brings it back.
type fault func(c *cluster, n *harness.Host) (undo func() error, err error)

func kill(c *cluster, n *harness.Host) (func() error, error) {
	if err := n.Node.Signal(syscall.SIGKILL); err != nil {
		return nil, err
	}
	return func() error {
		<-n.Node.Done
		return c.StartNode(n)
	}, nil
}

func pause(_ *cluster, n *harness.Host) (func() error, error) {
	return func() error { return n.Node.Signal(syscall.SIGCONT) }, n.Node.Signal(syscall.SIGSTOP)
}

func silence(_ *cluster, n *harness.Host) (func() error, error) {
	err := n.Namespace.Exec("iptables -A INPUT -i eth0 -j DROP", "iptables -A OUTPUT -o eth0 -j DROP")
	return func() error { return n.Namespace.Exec("iptables -F INPUT", "iptables -F OUTPUT") }, err
}

// reject has every packet of a node refused in its name: by resets, and the
// next time by ICMP errors.
func reject(c *cluster, n *harness.Host) (func() error, error) {
	c.rejects++
	with := "-p tcp -j REJECT --reject-with tcp-reset"
	if c.rejects%2 == 0 {
		with = "-j REJECT --reject-with icmp-port-unreachable"
	}
	err := n.Namespace.Exec("iptables -A INPUT -i eth0 "+with, "iptables -A OUTPUT -o eth0 "+with)
	return func() error { return n.Namespace.Exec("iptables -F INPUT", "iptables -F OUTPUT") }, err
}

// once makes one fault while applications run and brings the node back.
func (c *cluster) once(ctx context.Context, f fault, lead bool, watch time.Duration, turn int) (quiet, stall sample, err error) {
	if err := c.whole(ctx); err != nil {
		return quiet, stall, err
	}
	n, err := c.victim(ctx, lead, turn)
	if err != nil {
		return quiet, stall, err
	}
	l := c.load()
	defer l.stop()
	disk := c.diskLoad()
	defer disk.stop()
	quiet = l.watch(ctx, quietTime)
	quiet.disk = disk.watch(ctx, 0).longest
	undo, err := f(c, n)
	if err != nil {
		return quiet, stall, err
	}
	stall = l.watch(ctx, watch)
	stall.disk = disk.watch(ctx, 0).longest
	if err := undo(); err != nil {
		return quiet, stall, err
	}
	after := l.watch(ctx, quietTime) // coming back must not hurt either
	stall.errors = append(append(stall.errors, after.errors...), quiet.errors...)
	return quiet, stall, ctx.Err()
}
