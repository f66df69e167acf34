//go:build linux

package smb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/gateway/smb/sharedir"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
)

// write replaces a file that has another text.
func (in *instance) write(name, text string, mode fs.FileMode) error {
	if in.files[name] == text {
		return nil
	}
	err := config.WriteFile(name, []byte(text), mode)
	if err == nil {
		in.files[name] = text
	}
	return err
}

// apply puts users and shares in force as far as it can, and returns what is lacking.
func (in *instance) apply(ctx context.Context) error {
	all := in.wanted.Load()
	in.edition = all.Edition
	shares, err := in.mountShares(ctx, all.Shares)
	return errors.Join(err, in.applyUsers(ctx, all.Users, shares), findTeams(ctx, shares), in.applyShares(ctx, shares), in.applyPrivileges(ctx, all.Grants), in.findDirs(shares))
}

// applyUsers writes smbpasswd(5), which smbd reads at each login.
func (in *instance) applyUsers(ctx context.Context, users []admin.SMBUser, shares []admin.Share) error {
	lacks := in.provideAccounts(ctx, users, shares)
	var b strings.Builder
	for _, u := range users {
		hash, err := u.Hash(in.secret())
		if uid, known := in.accounts[u.Name]; known && err == nil {
			fmt.Fprintf(&b, "%s:%d:%s:%X:[UX         ]:LCT-00000001:\n", u.Name, uid, strings.Repeat("X", 32), hash)
		}
		lacks = errors.Join(lacks, err)
	}
	err := in.write(usersFile, written+b.String(), 0o600)
	if err == nil {
		err = in.logOut(ctx, users)
	}
	return errors.Join(lacks, err)
}

// mountShares returns those shares that can be served.
func (in *instance) mountShares(ctx context.Context, all []admin.Share) (shares []admin.Share, lacks error) {
	failed := map[string]error{}
	for _, s := range all {
		err := s.Check() // a later release may have written it
		if err == nil && in.mounts[s.Volume] == nil && failed[s.Volume] == nil {
			var m *mount
			if m, failed[s.Volume] = mountVolume(ctx, s.Volume); m != nil {
				in.mounts[s.Volume] = m
			}
		}
		if err = errors.Join(err, failed[s.Volume]); err != nil {
			lacks = errors.Join(lacks, fmt.Errorf("%s %w", shareProblem(s.Name), err))
			continue
		}
		shares = append(shares, s)
	}
	return shares, lacks
}

// findDirs says which shares lack their directory. They stay, and work again when it is back.
func (in *instance) findDirs(shares []admin.Share) error {
	select {
	case r := <-in.finding.DoChan("", func() (_ any, lacks error) {
		for _, s := range shares {
			info, err := os.Stat(sharePath(&s))
			s.Path, _ = s.SplitPath()
			if errors.Is(err, syscall.EACCES) { // root gets EACCES only for a denied link
				lacks = errors.Join(lacks, fmt.Errorf("share %s is closed because %s or one of its parents is a symbolic link: restore the directory, or run `ashlar share remove '%[1]s'`", s.Name, s.Source()))
			} else if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ESTALE) || err == nil && !info.IsDir() {
				lacks = errors.Join(lacks, fmt.Errorf("%s the directory %s does not exist; create it or rename it back, or give the share's users another directory with `ashlar share set '%s' --path VOLUME:/PATH --force`", shareProblem(s.Name), s.Source(), s.Name))
			} else if err == nil && s.Team && lacksTeam(sharePath(&s), s.TeamGID) {
				lacks = errors.Join(lacks, fmt.Errorf("the team of share %s cannot use %s, which may have been replaced: rename the original back, or run `ashlar share set '%[1]s' --team --force`", s.Name, s.Source()))
			}
		}
		return nil, lacks
	}):
		return r.Err
	case <-time.After(probeEvery): // a mount waits for the masters, but the instance must not
		return nil
	}
}

// lacksTeam reports whether the default ACL of a directory is known not to name a team's group.
func lacksTeam(dir string, gid uint32) bool {
	value := make([]byte, 64<<10) // the largest extended attribute
	n, err := unix.Getxattr(dir, acl.Default, value)
	if err != nil {
		return errors.Is(err, unix.ENODATA)
	}
	list, err := acl.Parse(value[:n])
	return err == nil && !sharedir.NamesTeam(list, gid)
}

// applyShares writes smb.conf, and takes from clients what they may have no more.
func (in *instance) applyShares(ctx context.Context, shares []admin.Share) error {
	extra, err := in.extra()
	if err != nil {
		return err
	}
	if err := in.denyLinks(shares); err != nil {
		return err
	}
	if text := smbConf(in.server, shares, extra); text != in.files[confFile] {
		if err := in.reload(ctx, text); err != nil {
			return err
		}
	}
	for _, was := range in.shares {
		if err := in.withdraw(ctx, &was, shares); err != nil {
			return err
		}
	}
	in.shares = shares
	clear(in.protected) // the next call of denyLinks drops the paths of closed shares
	for _, s := range shares {
		in.protected[s.Source()] = s
	}
	for volume, m := range in.mounts {
		if !slices.ContainsFunc(shares, func(s admin.Share) bool { return s.Volume == volume }) {
			m.stop()
			delete(in.mounts, volume)
		}
	}
	return nil
}

// extra returns the administrator's parameters.
func (in *instance) extra() (string, error) {
	if in.node.File == "" {
		return "", nil
	}
	text, err := os.ReadFile(filepath.Join(filepath.Dir(in.node.File), extraName))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return string(text), err
}

// reload gives Samba a configuration, if it can read it.
func (in *instance) reload(ctx context.Context, text string) error {
	const next = confFile + ".next"
	if err := in.write(next, text, 0o600); err != nil {
		return err
	}
	read, err := tool(ctx, "testparm", "--suppress-prompt", "--skip-logic-checks", next)
	if err = cmp.Or(err, checkGlobals(read)); err != nil {
		return fmt.Errorf("cannot apply the new Samba configuration; check %s: %w", extraName, err)
	}
	if err := in.write(confFile, text, 0o644); err != nil || in.smbd() == nil {
		return err
	}
	if err = in.control(ctx, "reload-config"); err != nil {
		in.files[confFile] = "" // so it is tried again
	}
	return err
}

// smbd returns the daemon, or nil if it has not been started yet.
func (in *instance) smbd() *child {
	if i := slices.IndexFunc(in.daemons, func(c *child) bool { return c.name == "smbd" }); i >= 0 {
		return in.daemons[i]
	}
	return nil
}

// control sends a message to smbd and its children.
func (in *instance) control(ctx context.Context, message ...string) error {
	_, err := tool(ctx, append([]string{"smbcontrol", "-s", confFile, "--", "smbd"}, message...)...)
	return err
}

func (in *instance) writeNodes(nodes []netip.Addr) error {
	var b strings.Builder
	for _, addr := range nodes {
		fmt.Fprintln(&b, addr)
	}
	return in.write(ctdbDir+"/nodes", b.String(), 0o600)
}

// applyNodes tells a running CTDB about new nodes. That fails until all SMB gateways have written the same list.
func (in *instance) applyNodes(ctx context.Context) error {
	nodes := in.wanted.Load().Nodes
	if len(nodes) == in.nodes {
		return nil
	}
	if err := in.writeNodes(nodes); err != nil {
		return err
	}
	err := ctdbTool(ctx, "reloadnodes")
	if err == nil {
		in.nodes = len(nodes)
	}
	return err
}
