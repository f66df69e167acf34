package schema

import (
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
)

// SMB has the settings of the SMB service.
type SMB struct {
	admin.SMBServer
	// SID is empty in a cluster that has not used one yet.
	SID string `json:"sid"`
}

// SMBServers describes the SMB service.
var SMBServers = field.NewTable(func(s *SMB) field.Fields {
	return field.Fields{
		{Var: &s.Enabled, Is: field.Kept, Help: "the gateways run Samba"},
		{Var: &s.Name, Flag: "name", Is: field.Kept, Omitted: "unchanged, initially ASHLAR", Help: "NetBIOS name of the server"},
		{Var: &s.Workgroup, Flag: "workgroup", Is: field.Kept, Omitted: "unchanged, initially WORKGROUP", Help: "workgroup of the server"},
		{Var: &s.Realm, Is: field.Kept, Help: "Active Directory domain that the server has joined"},
		{Var: &s.SID, Is: field.Kept, Help: "security identifier of the server"},
	}
})

// SMBUser is a local user of the SMB service.
type SMBUser struct {
	Name string `json:"name"`
	// UID is the user's ID on the gateways' machines, which determines the user's SID. It is nil if no
	// gateway has reported it.
	UID           *uint32 `json:"uid"`
	CreateAccount bool    `json:"create_account"`
	Hash          []byte  `json:"password_hash"`
	Password      string  `json:"password"`
}

// SMBUsers describes a local user of the SMB service.
var SMBUsers = field.NewTable(func(u *SMBUser) field.Fields {
	return field.Fields{
		{Var: &u.Name, Is: field.Required, Help: "name of the user"},
		{Var: &u.UID, Is: field.Kept, Help: "user ID on the gateways' machines"},
		{Var: &u.CreateAccount, Flag: "create-account", Is: field.Kept, Help: "let the gateways create the Unix account (default for a new user: if they have none)"},
		{Var: &u.Hash, Is: field.Secret, Help: "NT hash of the password"},
		{Var: &u.Password, Is: field.Secret, Help: "new password"},
	}
})

// SMBGrants describes the Windows privileges of a user or a group.
var SMBGrants = field.NewTable(func(g *admin.SMBGrant) field.Fields {
	return field.Fields{
		{Var: &g.Name, Is: field.Required, Help: `USER, @GROUP, DOMAIN\USER or @DOMAIN\GROUP`},
		{Var: &g.Privileges, Is: field.Required, Help: "names of the privileges"},
	}
})
