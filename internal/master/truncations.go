package master

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/leasing"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A client can abandon a truncation that the network has delayed, and another client can then write
// to the file (I-7). If the first client has a lease, it returns that lease before the write, and the
// Lowest of its ReturnLeases excludes the truncation. Otherwise the leader asks for such a message.

// unconfirmedTruncation returns a *leasing.Recall if o sets the size of a file without a lease on it.
// tx and result come from the evaluation of o.
func (l *lead) unconfirmedTruncation(tx *layered, o *wire.Operation, result error) error {
	var ino ashlar.Inode
	if m, ok := o.Body.(*wire.SetAttr); ok && m.Valid&wire.SetSize != 0 {
		ino = m.Inode
	} else if m, ok := o.Body.(*wire.Open); ok && m.Truncate {
		ino = m.Inode
	}
	if ino == 0 || !o.Leases || l.leases.HeldBy(ino, o.Session) {
		return nil
	}
	if len(tx.Touched()) == 0 && meta.AsNeedCut(result) == nil {
		if r := leasing.AsRecall(result); r == nil || r.Inodes == nil {
			return nil // o was refused, is a duplicate, or must first wait for something other than leases
		}
	}
	return &leasing.Recall{Inodes: []ashlar.Inode{ino}, Keep: ashlar.LeaseNone, Confirm: true}
}

// confirmTruncation waits until the client of o has answered a recall of the file. The caller must
// keep other sessions from getting leases on the file until it has evaluated o again.
func (l *lead) confirmTruncation(ctx context.Context, o *wire.Operation, ino ashlar.Inode) error {
	var answered func() (bool, <-chan struct{})
	if l.admitted(o, func() { answered = l.leases.Probe(o.Session, ino).Done }) != nil {
		return nil // the session has expired or reconnected, so the evaluation refuses o
	}
	for {
		done, changed := answered()
		if done {
			return nil
		}
		if err := l.Wait(ctx, changed, leader.Forever); err != nil {
			return err
		}
	}
}
