package nfs

import (
	"context"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
)

// accounts are the users and groups of the gateway's machine, see idmap.Map.
type accounts interface {
	User(ctx context.Context, name string) (*ashlar.Cred, error)
	UserByID(ctx context.Context, uid uint32) (*ashlar.Cred, error)
	Group(ctx context.Context, name string) (*ashlar.Cred, error)
}

// user returns the caller's credentials under a rule, before squashing. It returns nil for an unknown user.
func (c *request) user(r *admin.ExportRule) (*ashlar.Cred, status) {
	switch c.call.Flavor {
	case oncrpc.AuthSys:
		if r.ManageGIDs && r.Squash != admin.SquashAll {
			return c.managedUser()
		}
		c.claimed = ashlar.Cred{UID: c.call.UID, GID: c.call.GID, Groups: c.call.Groups}
		return &c.claimed, ok
	case oncrpc.AuthGSS:
		p := c.call.Principal
		if cred := c.s.kerberos.Load().principals[p.Name]; cred != nil || strings.ContainsAny(p.Name, `/\`) { // no account is a service's
			return cred, ok
		}
		return c.account(c.s.accounts.User, p.Name, p.Local)
	}
	return nil, ok
}

// account finds NAME@DOMAIN on this machine: as NAME if the domain is its own, or else as it is.
func (c *request) account(find func(context.Context, string) (*ashlar.Cred, error), name string, own bool) (cred *ashlar.Cred, st status) {
	var err error
	if short, _, _ := strings.Cut(name, "@"); own {
		cred, err = find(c.ctx, short)
	}
	if cred == nil && err == nil {
		cred, err = find(c.ctx, name)
	}
	if err != nil {
		c.s.log.Warn("nfs: cannot look up a user or group on this machine; the client is asked to retry", "name", name, "err", err)
		return nil, errDelay
	}
	return cred, ok
}

// namedID returns the number of an owner or a group NAME@DOMAIN. Domains are not told apart.
func (c *request) namedID(name string, group bool) (uint32, status) {
	short, _, _ := strings.Cut(name, "@")
	cred, st := c.s.kerberos.Load().users[short], ok
	if group {
		cred, st = c.account(c.s.accounts.Group, name, true)
	} else if cred == nil {
		cred, st = c.account(c.s.accounts.User, name, true)
	}
	switch {
	case st != ok:
		return 0, st
	case cred == nil:
		return 0, errBadOwner
	case group:
		return cred.GID, ok
	}
	return cred.UID, ok
}

// managedUser returns the user of an AUTH_SYS call with the supplementary groups of its account. As with
// manage-gids on Debian 12, the primary group stays the client's, and so do all groups of a user without an account.
func (c *request) managedUser() (*ashlar.Cred, status) {
	if c.managed != nil { // the groups must not change, or become unavailable, in the middle of a call
		return c.managed, ok
	}
	account, err := c.s.accounts.UserByID(c.ctx, c.call.UID)
	if err != nil {
		c.s.log.Warn("nfs: cannot look up the groups of a user on this machine; the client is asked to retry", "uid", c.call.UID, "err", err)
		return nil, errDelay
	}
	c.managed = &ashlar.Cred{UID: c.call.UID, GID: c.call.GID, Groups: c.call.Groups}
	if account != nil {
		c.managed.Groups = account.Groups
	} else if len(c.call.Groups) >= sentGroupsMax && c.s.unknown.add(c.call.UID) {
		c.s.slog.Warn("nfs: a user has no account on this machine, so only the first 16 of its groups apply despite --manage-gids",
			"uid", c.call.UID, "client", c.call.Conn.Remote.Addr(), "next", "make sure that `getent passwd UID` finds the user on every gateway")
	}
	return c.managed, ok
}

// sentGroupsMax is how many supplementary groups AUTH_SYS carries. A user with that many may have more.
const sentGroupsMax = 16

// unknownUsersMax is how many users without an account are logged.
const unknownUsersMax = 256

// unknownUsers are the users without an account that were logged.
type unknownUsers struct {
	mu   sync.Mutex
	uids []uint32
}

// add tells whether a user is still to be logged.
func (u *unknownUsers) add(uid uint32) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.uids) >= unknownUsersMax || slices.Contains(u.uids, uid) {
		return false
	}
	u.uids = append(u.uids, uid)
	return true
}

// ownerID returns the number of an owner or a group that a client sent as a number or by name (RFC 8881, 5.9).
// Without Kerberos a name must have a domain, as with knfsd.
func (c *request) ownerID(name string, group bool) (uint32, status) {
	id, err := strconv.ParseUint(name, 10, 32)
	switch {
	case err != nil && (c.call.Flavor == oncrpc.AuthGSS || strings.Contains(name, "@")):
		return c.namedID(name, group)
	case err != nil || id == math.MaxUint32:
		return 0, errBadOwner
	}
	return uint32(id), ok
}
