package smbcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/gateway/smb"
	"github.com/ashlarfs/ashlar/internal/gateway/smb/sharedir"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
)

// shareChange makes sure that the users of a new or changed share can use it.
type shareChange struct {
	inv      *command.Invocation
	accounts *Accounts
	was, now *admin.Share // was is nil for a new share
	dir      *sharedir.Dir
	grants   bool // the existing files need the team's permissions
	prepares bool // the share is new to the directory, or newly a team share
}

// check changes nothing. With regrant, a team gets access to all files, even if it has the directory already.
func (c *shareChange) check(ctx context.Context, f *command.Files, regrant, skipUsers bool) (err error) {
	s := c.now
	if err := s.Check(); err != nil { // which gives a new team its group
		return err
	}
	fixed, _ := s.SplitPath()
	r := command.NewVolumePath(s.Volume, fixed)
	moved := c.was == nil || c.was.Source() != s.Source()
	c.prepares = s.Team && (moved || regrant || !c.was.Team)
	if moved && s.Team {
		_, err = f.Volume(ctx, r) // for its advice
	} else if moved {
		err = command.CheckExportable(ctx, f, r)
	}
	if err != nil {
		return err
	}
	c.dir, err = sharedir.Find(ctx, f.Client, s.Volume, fixed)
	gone := errors.Is(err, ashlar.NotExist) || errors.Is(err, ashlar.NotDir)
	if err != nil && (!gone || moved || c.prepares) { // a share whose directory is gone can still be restricted
		return err
	}
	if c.prepares && c.dir.Exists() {
		has, err := c.dir.HasTeam(ctx, s.TeamGID)
		if c.grants = regrant || !has; err != nil {
			return err
		}
	}
	if skipUsers {
		return nil
	}
	var before []string
	if c.was != nil {
		before = c.was.Users
	}
	err = c.accounts.CheckNames(ctx, before, s.Users)
	if err == nil && !c.prepares && c.dir != nil && c.dir.Exists() {
		err = c.accounts.CheckAccess(ctx, c.dir, c.was, s)
	}
	if IsUnusable(err) && !c.accounts.Server.Enabled && !c.inv.InConsole() { // a script may set up a server in any order
		fmt.Fprintf(c.inv.Err, "warning: %s\n  next: %s\n", command.PrintableError(err), command.Advice(err))
		return nil
	}
	return err
}

// effects describes the access to existing files that prepare would give.
func (c *shareChange) effects() (e weakening.Effects) {
	if c.grants {
		e.Addf("the users of share %s get access to all files in %s, regardless of their owners", c.now.Name, c.now.Source())
	}
	return e
}

// prepare gives a team its directory, and reports each change of existing permissions.
func (c *shareChange) prepare(ctx context.Context) error {
	if !c.prepares {
		return nil
	}
	inv, s := c.inv, c.now
	if !c.dir.Exists() {
		if err := c.dir.Create(ctx, s.TeamGID, func(dir string) { inv.OnUndoMkdir(s.Volume, dir) }); err != nil {
			return err
		}
		inv.Sayf("created %s for the users of the share", s.Source())
	} else if c.grants {
		skipped, err := c.dir.Grant(ctx, s, c.accounts.Shares)
		if err != nil {
			return err
		}
		inv.Sayf("the users of the share may now read and change %s and all its files", s.Source())
		for _, dir := range skipped {
			inv.Sayf("except for %s, which belongs to another team", dir)
		}
	}
	parents, err := c.dir.OpenParents(ctx, s.TeamGID)
	if len(parents) > 0 {
		inv.Sayf("the share may now pass through %s, whose other files stay closed to its users", strings.Join(parents, " and "))
	}
	return err
}

// teamIsServed returns a check for smbInForce. A gateway cannot serve a team share without the team's group.
func teamIsServed(s *admin.Share) func(*smb.Status) error {
	return func(st *smb.Status) error {
		if err := st.CheckShare(s.Name); err != nil && s.Team {
			return fmt.Errorf("the share is stored, but no gateway can serve it: %w", err)
		}
		return nil
	}
}
