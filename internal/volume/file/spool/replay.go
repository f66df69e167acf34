package spool

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The metadata changes of a dead mount are sent as a wire.Replay, like those of an expired session.
// No program is left to receive an error, so a refused change must cost as little as possible. The later
// changes are still tried, and their own preconditions refuse those that depend on it. Only
// deletions are skipped from then on, because one may remove the original of a refused copy or link.

const (
	// batchMax changes always fit into a journal.
	batchMax = wire.JournalBytes / changeSlotSize
	// anyVersion is expected of a directory whose other entries do not matter. No directory reaches it.
	anyVersion = 1 << 62

	changedByOthers = "another client has modified the same files or directories"
)

// replay applies the changes of the spool.
func (r *Recovery) replay(ctx context.Context) error {
	s := r.spool
	if err := r.resolveSent(ctx); err != nil {
		return err
	}
	for limit := batchMax; len(s.changes) > 0; {
		part := s.changes[:min(limit, len(s.changes))]
		if k := slices.IndexFunc(part, deletes); k >= 0 && s.header.conflict {
			if part = part[:k]; k == 0 {
				r.skip(1, "it deletes a file, and an earlier change was discarded")
				continue
			}
		}
		s.Sending(part[len(part)-1].Number)
		applied, err := r.send(ctx, part, false)
		switch {
		case errors.Is(err, ashlar.TooBig) && len(part) > 1:
			limit = 1
		case err != nil:
			return err
		case applied < len(part):
			s.changes = s.changes[applied:]
			r.skip(1, changedByOthers)
			limit = 1
		default:
			r.advance(applied)
			limit = min(2*limit, batchMax)
		}
	}
	return nil
}

// resolveSent decides about the batch that was on its way when the process died. The masters apply
// a batch in one step. They have not applied it if its first change finds everything exactly as it
// was. Otherwise the batch is not repeated, because another client may have undone it deliberately.
func (r *Recovery) resolveSent(ctx context.Context) error {
	s := r.spool
	n := slices.IndexFunc(s.changes, func(c Change) bool { return c.Number == s.header.sent }) + 1
	if n == 0 {
		return nil
	}
	applied, err := r.send(ctx, s.changes[:1], true)
	if err != nil {
		return err
	}
	if applied == 1 {
		r.advance(1)
		return nil
	}
	switch was, err := r.wasApplied(ctx, &s.changes[n-1]); {
	case err != nil:
		return err
	case was:
		r.advance(n)
	default:
		r.skip(n, "the masters may have applied it already, and "+changedByOthers)
	}
	return nil
}

// wasApplied reports whether an inode still has the ctime that a change gave it.
func (r *Recovery) wasApplied(ctx context.Context, c *Change) (bool, error) {
	for _, i := range append([]wire.ExpectedInode{{Inode: c.Inode}}, c.Expected.Inodes...) {
		var e wire.Entry
		err := r.do(ctx, &wire.GetAttr{Inode: i.Inode}, &e)
		if err == nil && e.Attr.Ctime == c.At {
			return true, nil
		}
		if err != nil && !errors.Is(err, ashlar.Stale) {
			return false, err
		}
	}
	return false, nil
}

// send returns how many of the changes the masters have applied before they refused one. exact
// requires that no entry of the parent directories has changed.
func (r *Recovery) send(ctx context.Context, part []Change, exact bool) (applied int, err error) {
	m := new(wire.Replay)
	for _, c := range part {
		x := wire.Expected{Names: c.Expected.Names, Inodes: slices.Clone(c.Expected.Inodes)}
		for k := range x.Inodes {
			if i := &x.Inodes[k]; exact {
				i.Parent = false
			} else if i.Parent {
				i.Version = anyVersion
			}
		}
		m.List, m.Expect = append(m.List, c.Journaled), append(m.Expect, x)
	}
	var reply wire.JournalReply
	if err := r.do(ctx, m, &reply); err != nil {
		return 0, err
	}
	for ; applied < min(len(part), len(reply.Results)) && reply.Results[applied].What == ashlar.Other; applied++ {
		if _, makes := part[applied].Body.(*wire.Make); makes {
			r.hold(part[applied].Inode)
		}
	}
	return applied, nil
}

// advance releases the first n changes.
func (r *Recovery) advance(n int) {
	s := r.spool
	s.Done(s.changes[n-1].Number)
	s.changes = s.changes[n:]
}

// skip discards the first n changes.
func (r *Recovery) skip(n int, why string) {
	s := r.spool
	for _, c := range s.changes[:n] {
		switch c.Body.(type) {
		case *wire.Make, *wire.Link, *wire.Rename:
			s.header.conflict = true
		}
		r.log.Error("metadata change lost: cannot apply a buffered change of a mount that has died", "change", Describe(c.Body), "inode", c.Inode, "why", why)
	}
	r.advance(n)
}

// deletes reports whether a change takes a name from a file without giving it another.
func deletes(c Change) bool {
	switch m := c.Body.(type) {
	case *wire.Remove:
		return true
	case *wire.Rename:
		return m.Flags&wire.RenameExchange == 0 && !slices.Contains(c.Expected.Names, wire.ExpectedName{Parent: m.NewParent, Name: m.NewName})
	}
	return false
}

// Describe names a change for the log.
func Describe(change wire.Message) string {
	switch m := change.(type) {
	case *wire.Make:
		return fmt.Sprintf("create %q", m.Name)
	case *wire.Link:
		return fmt.Sprintf("link %q", m.Name)
	case *wire.Remove:
		return fmt.Sprintf("remove %q", m.Name)
	case *wire.Rename:
		return fmt.Sprintf("rename %q to %q", m.OldName, m.NewName)
	case *wire.SetXattr:
		return "set extended attribute " + m.Name
	case *wire.RemoveXattr:
		return "remove extended attribute " + m.Name
	}
	return "set mode, owner or times"
}
