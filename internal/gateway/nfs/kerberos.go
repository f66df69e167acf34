package nfs

import (
	"bytes"
	"context"
	"errors"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/krb5"
)

// kerberos is an immutable copy of the cluster's Kerberos settings.
type kerberos struct {
	file       []byte
	keytab     *krb5.Keytab            // nil without a file
	principals map[string]*ashlar.Cred // by name
	users      map[string]*ashlar.Cred // the same without realms; nil where that leaves a doubt
}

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
	file, amiss := admin.ReadKeytab(ctx, r.Documents, r.Secret())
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
