package nfs

import (
	"bytes"
	"context"
	"errors"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/krb5"
)

// kerberos is what the cluster says of it, as of one moment. It does not change.
type kerberos struct {
	file       []byte
	keytab     *krb5.Keytab            // nil without a file
	principals map[string]*ashlar.Cred // by name
	users      map[string]*ashlar.Cred // the same without realms; nil where that leaves a doubt
}

// Keytab implements oncrpc.Securer.
func (s *Server) Keytab() *krb5.Keytab { return s.kerberos.Load().keytab }

// setKerberos has the server take tickets for a keytab, or none if that is nil or damaged.
func (s *Server) setKerberos(file []byte, principals []admin.Principal) (err error) {
	was, now := s.kerberos.Load(), &kerberos{file: file, principals: map[string]*ashlar.Cred{}, users: map[string]*ashlar.Cred{}}
	if was.keytab != nil && bytes.Equal(file, was.file) {
		now.keytab = was.keytab // and its contexts stay
	} else if file != nil {
		now.keytab, err = krb5.ParseKeytab(file, krb5.NFSService)
	}
	for _, p := range principals {
		cred := &ashlar.Cred{UID: p.UID, GID: p.GID, Groups: p.Groups}
		now.principals[p.Name] = cred
		name, _, _ := strings.Cut(p.Name, "@")
		if other, twice := now.users[name]; twice && (other == nil || other.UID != p.UID) {
			cred = nil
		}
		now.users[name] = cred
	}
	s.kerberos.Store(now)
	return err
}

// readKerberos gives the server what the cluster says now. amiss keeps only clients of Kerberos from being served.
func (r *service) readKerberos(ctx context.Context) (amiss, err error) {
	file, amiss := admin.ReadKeytab(ctx, r.Documents, r.Secret)
	if amiss != nil && !errors.Is(amiss, ashlar.Auth) {
		return nil, amiss
	}
	var principals []admin.Principal
	if file != nil {
		if principals, err = admin.ReadPrincipals(ctx, r.Documents); err != nil {
			return nil, err
		}
	}
	return errors.Join(amiss, r.server.setKerberos(file, principals)), nil
}

// user returns who makes the call, before any squash; nil if that is nobody who is known.
func (c *request) user() (*ashlar.Cred, status) {
	switch c.call.Flavor {
	case oncrpc.AuthSys:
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

// namedID returns the number of an owner or a group NAME@DOMAIN, as clients say them under Kerberos (RFC 8881, 5.9).
// Domains are not told apart.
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
