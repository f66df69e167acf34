package schema

import (
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
)

// Console has the settings of the web console.
type Console struct {
	ReadOnly bool `json:"read_only"`
}

// Consoles describes the web console.
var Consoles = field.NewTable(func(c *Console) field.Fields {
	return field.Fields{
		{Var: &c.ReadOnly, Is: field.Kept, Help: "the console refuses all changes"},
	}
})

// ConsoleUser is a user of the web console.
type ConsoleUser struct {
	Name string `json:"name"`
	access.User
	Password string `json:"password"`
}

// Roles lists the roles of console users.
var Roles = words(access.Viewer, access.Operator, access.Admin)

// ConsoleUsers describes a user of the web console.
var ConsoleUsers = field.NewTable(func(u *ConsoleUser) field.Fields {
	return field.Fields{
		{Var: &u.Name, Is: field.Required, Help: "name of the user"},
		{Var: &u.Role, Flag: "role", Is: field.Kept, Default: access.Viewer, Choices: Roles, Help: "role of the user: " + field.OneOf(Roles)},
		{Var: &u.Salt, Is: field.Secret, Help: "salt of the hash"},
		{Var: &u.Hash, Is: field.Secret, Help: "hash of the password"},
		{Var: &u.Password, Is: field.Secret, Help: "new password"},
	}
})
