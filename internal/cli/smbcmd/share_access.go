package smbcmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/idmap"
	"github.com/ashlarfs/ashlar/internal/gateway/smb/sharedir"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// Accounts resolves the names in a share's list of users.
type Accounts struct {
	*admin.SMB
	// local has this machine's accounts. It is nil unless they can be taken for those of the gateways.
	local *idmap.Map
}

// ReadAccounts reads the SMB configuration, to look up users and groups in it.
func ReadAccounts(ctx context.Context, inv *command.Invocation, a *admin.Conn) (*Accounts, error) {
	all, err := admin.ReadSMB(ctx, a)
	if err != nil {
		return nil, err
	}
	accounts := &Accounts{SMB: all}
	if inv.InConsole() || runsGateway(ctx, a) {
		accounts.local = idmap.New()
	}
	return accounts, nil
}

// runsGateway reports whether this machine is known to have the address of a gateway.
func runsGateway(ctx context.Context, a *admin.Conn) bool {
	gateways, _ := admin.Gateways(ctx, a) // without these answers, it is not known
	own, _ := net.InterfaceAddrs()
	return slices.ContainsFunc(gateways, func(g admin.Gateway) bool {
		host, _, _ := net.SplitHostPort(g.Addr)
		addrs, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		return slices.ContainsFunc(addrs, func(addr netip.Addr) bool {
			return addr.IsLoopback() || slices.ContainsFunc(own, func(o net.Addr) bool { return strings.HasPrefix(o.String(), addr.Unmap().String()+"/") })
		})
	})
}

// User returns a local SMB user, or nil.
func (s *Accounts) User(name string) *admin.SMBUser {
	if i := slices.IndexFunc(s.Users, func(u admin.SMBUser) bool { return strings.EqualFold(u.Name, name) }); i >= 0 {
		return &s.Users[i]
	}
	return nil
}

// LookUp returns this machine's account for a user or an @group, or nil. A member of a group has no known user ID.
func (s *Accounts) LookUp(ctx context.Context, name string) (*ashlar.Cred, error) {
	group, isGroup := strings.CutPrefix(name, "@")
	switch {
	case s.local == nil:
		return nil, nil
	case !isGroup:
		return s.local.User(ctx, name)
	}
	found, err := s.local.Group(ctx, group)
	if found == nil {
		return nil, err
	}
	return &ashlar.Cred{UID: ashlar.Nobody - 1, GID: found.GID}, nil
}

// resolve returns the account of an entry in a share's users, or nil if this machine cannot tell. unknown is
// set only if the entry certainly admits no one.
func (s *Accounts) resolve(ctx context.Context, name string) (account *ashlar.Cred, unknown bool, err error) {
	if u := s.User(name); u != nil {
		account, err = s.LookUp(ctx, u.Name)
		if uid := admin.SMBAccountUID(u.Name); u.CreateAccount && (account == nil || account.UID != uid) {
			account = &ashlar.Cred{UID: uid, GID: admin.SMBAccountGID}
		}
		return account, false, err
	}
	if name == guestAccount {
		return &ashlar.Cred{UID: ashlar.Nobody, GID: ashlar.Nobody}, false, nil
	}
	bare := strings.TrimPrefix(name, "@")
	domain, _, qualified := strings.Cut(bare, `\`)
	switch {
	case strings.ContainsAny(name, "%+&") || strings.HasPrefix(bare, "S-1-"): // a variable, a netgroup or a SID
		return nil, false, nil
	case qualified && (s.Server.Realm == "" || !strings.EqualFold(domain, s.Server.Workgroup)): // such as BUILTIN, or a trusted domain
		return nil, strings.Count(name, `\`) > 1, nil
	case s.Server.Realm == "" && bare == name: // a Unix account without an SMB password cannot log in
		return nil, true, nil
	}
	if account, err = s.LookUp(ctx, name); account != nil || err != nil || s.Server.Realm == "" {
		return account, account == nil && s.local != nil, err
	}
	everyone, err := s.LookUp(ctx, "@"+s.Server.Workgroup+`\Domain Users`) // shows that this machine can ask the domain
	return nil, everyone != nil && !strings.Contains(bare, "@") || strings.Count(name, `\`) > 1, err
}

// guestAccount is the Unix account of SMB guests.
const guestAccount = "nobody"

// Split returns one entry for each user or group. Spaces separate names, unless they are part of the name of a
// group or a domain user, as in "@OFFICE\Domain Users". An entry that the share had before stays as it is.
func (s *Accounts) Split(ctx context.Context, typed, before []string) (names []string, _ error) {
	for _, line := range typed {
		if slices.Contains(before, line) {
			names = append(names, line)
			continue
		}
		words := strings.Fields(line)
		if len(words) == 0 {
			return nil, cmderr.Usagef("the list of users has an empty name: remove the extra comma")
		}
		for len(words) > 0 {
			n, err := s.wordsOfName(ctx, words)
			if err != nil {
				return nil, err
			}
			if name := strings.Join(words[:n], " "); !slices.Contains(names, name) {
				names = append(names, name)
			}
			words = words[n:]
		}
	}
	return names, nil
}

// wordsOfName returns how many words belong to the first name. It prefers the longest name that exists.
func (s *Accounts) wordsOfName(ctx context.Context, words []string) (int, error) {
	isQualified := func(word string) bool { return strings.ContainsAny(word[:1], "@+&") || strings.Contains(word, `\`) }
	if !isQualified(words[0]) && s.Server.Realm == "" { // a local user
		return 1, nil
	}
	longest := len(words)
	if next := slices.IndexFunc(words[1:], isQualified); next >= 0 {
		longest = next + 1
	}
	for n := longest; n > 0 && longest > 1; n-- {
		name := strings.Join(words[:n], " ")
		if account, err := s.LookUp(ctx, name); account != nil || err != nil || s.User(name) != nil {
			return n, err
		}
	}
	for s.Server.Realm == "" && longest > 1 && s.User(words[longest-1]) != nil {
		longest--
	}
	return longest, nil
}

func containsFold(list []string, s string) bool {
	return slices.ContainsFunc(list, func(o string) bool { return strings.EqualFold(o, s) })
}

// unknownUserError is the error for a name in a share's users that admits no one.
type unknownUserError struct{ name string }

func (e unknownUserError) Error() string {
	if group, ok := strings.CutPrefix(e.name, "@"); ok {
		return fmt.Sprintf("there is no group %q", group)
	}
	return fmt.Sprintf("there is no SMB user %q", e.name)
}

func (unknownUserError) Unwrap() error { return ashlar.NotExist }

// CheckNames fails if a name that was not there before admits no one.
func (s *Accounts) CheckNames(ctx context.Context, before, names []string) error {
	for _, name := range names {
		if containsFold(before, name) {
			continue
		}
		_, unknown, err := s.resolve(ctx, name)
		switch {
		case err != nil:
			return err
		case unknown && name[0] == '@':
			return cmderr.Hintf(unknownUserError{name}, "correct the name, or create the group on every node with `groupadd --gid NUMBER %s`", command.ShellQuoted(name[1:]))
		case unknown:
			return cmderr.Hintf(unknownUserError{name}, "correct the name, or add the user with `ashlar smb user add`")
		}
	}
	return nil
}

// lockedOutError is the error for a user whom the permissions of a shared directory lock out.
type lockedOutError struct {
	who, obstacle string
	write         bool
}

func (e lockedOutError) Error() string {
	return fmt.Sprintf("%s could not %s the share, because %s", e.who, map[bool]string{false: "read", true: "write to"}[e.write], e.obstacle)
}

func (lockedOutError) Unwrap() error { return ashlar.Permission }

// CheckAccess fails if the directory's permissions lock out a user whom a new or changed share is meant for. It
// leaves out the users to whom the change means nothing. was is nil for a new share.
func (s *Accounts) CheckAccess(ctx context.Context, dir *sharedir.Dir, was, now *admin.Share) error {
	if o := now.Options; now.PerUser() || o["force group"]+o["admin users"]+o["guest only"] != "" {
		return nil // Samba decides as whom the users act
	}
	names := slices.Clone(now.Users)
	if len(names) == 0 && now.Guest {
		names = []string{guestAccount}
	}
	if was != nil && was.Source() == now.Source() && was.Team == now.Team && was.Guest == now.Guest && (now.ReadOnly || !was.ReadOnly) &&
		was.Options["force user"] == now.Options["force user"] {
		names = slices.DeleteFunc(names, func(name string) bool {
			return containsFold(was.Users, name) || name == guestAccount && len(was.Users) == 0
		})
	}
	for _, name := range names {
		if err := s.checkUser(ctx, dir, now, name); err != nil {
			return err
		}
	}
	if was == nil || len(now.Users) > 0 || now.Guest || !was.Guest && (now.Team || !was.Team) {
		return nil
	}
	var err error // the share is left to all users, of whom at least one must be able to use it
	for _, u := range s.Users {
		if err = s.checkUser(ctx, dir, now, u.Name); err == nil {
			break
		}
	}
	return err
}

func (s *Accounts) checkUser(ctx context.Context, dir *sharedir.Dir, share *admin.Share, name string) error {
	actsAs := name
	if forced := share.Options["force user"]; forced != "" {
		actsAs = forced
	}
	account, _, err := s.resolve(ctx, actsAs)
	if account == nil || err != nil {
		return err
	}
	user := *account
	if share.Team {
		user.GID, user.Groups = share.TeamGID, append(slices.Clone(user.Groups), user.GID)
	}
	write := !share.ReadOnly && share.Options["read list"] == ""
	obstacle, err := dir.Obstacle(ctx, user, write)
	if obstacle == "" {
		return err
	}
	if name == guestAccount {
		name = "guests"
	}
	return cmderr.Hintf(lockedOutError{name, obstacle, write}, "add --team to give the share's users access to the directory and all its files, or change its permissions")
}

// IsUnusable reports whether an error comes from CheckNames or CheckAccess, and is about the share.
func IsUnusable(err error) bool {
	return errors.As(err, new(unknownUserError)) || errors.As(err, new(lockedOutError))
}
