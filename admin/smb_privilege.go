package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/lazyregexp"
)

// SMBGrantsMax limits the users and groups that have privileges.
const SMBGrantsMax = 64

// SMBPrivileges lists the Windows privileges that can be granted. `robocopy /COPYALL` uses all of them.
func SMBPrivileges() []string {
	return []string{"SeBackupPrivilege", "SeRestorePrivilege", "SeSecurityPrivilege", "SeTakeOwnershipPrivilege"}
}

// SMBGrant gives Windows privileges to a user or group, on all gateways and in all shares.
type SMBGrant struct {
	// Name is USER, @GROUP, DOMAIN\USER or @DOMAIN\GROUP.
	Name string `json:"name"`
	// Privileges is a sorted subset of SMBPrivileges.
	Privileges []string `json:"privileges"`
}

var smbAccountName = lazyregexp.New(`^@?([\w.][\w.-]{0,14}\\)?[\pL\pN_][^\pC"/\\\[\]:;|=,+*?<>@]{0,63}$`)

// Check validates a grant and normalizes it. A privilege may be written in any case, and without
// "Se" and "Privilege". A grant without privileges gets all of them.
func (g *SMBGrant) Check() error {
	if g.Name = strings.TrimSpace(g.Name); !smbAccountName.MatchString(g.Name) {
		return ashlar.E("privilege", ashlar.Invalid, g.Name, errors.New(`expected USER, @GROUP, DOMAIN\USER or @DOMAIN\GROUP`))
	}
	known := SMBPrivileges()
	var names []string
	for _, text := range g.Privileges {
		short := strings.TrimSuffix(strings.ToLower(strings.TrimSpace(text)), "privilege") + "privilege"
		i := slices.IndexFunc(known, func(p string) bool { return strings.EqualFold(p, short) || strings.EqualFold(p, "se"+short) })
		if i < 0 {
			return ashlar.E("privilege", ashlar.Invalid, text, fmt.Errorf("expected one of %s", strings.Join(known, ", ")))
		}
		names = append(names, known[i])
	}
	if len(names) == 0 {
		names = known
	}
	slices.Sort(names)
	g.Privileges = slices.Compact(names)
	return nil
}

// GrantSMBPrivileges grants more privileges to a user or group. Without privileges it grants all
// of SMBPrivileges. It fails with [ashlar.NotExist] for a local user who has no SMB password.
func GrantSMBPrivileges(ctx context.Context, docs ashlar.DocumentStore, name string, privileges ...string) error {
	add := SMBGrant{name, privileges}
	if err := add.Check(); err != nil {
		return err
	}
	all, err := ReadSMB(ctx, docs)
	if err != nil {
		return err
	}
	if !strings.ContainsAny(add.Name, `@\`) {
		i := slices.IndexFunc(all.Users, func(u SMBUser) bool { return strings.EqualFold(u.Name, add.Name) })
		if i < 0 {
			return ashlar.E("grant privileges to", ashlar.NotExist, add.Name,
				errors.New(`add the user with `+"`ashlar smb user add`"+`, or write @GROUP for a group and 'DOMAIN\USER' for a domain user`))
		}
		add.Name = all.Users[i].Name
	}
	if len(all.Grants) >= SMBGrantsMax && !slices.ContainsFunc(all.Grants, func(g SMBGrant) bool { return strings.EqualFold(g.Name, add.Name) }) {
		return ashlar.E("grant privileges to", ashlar.TooBig, add.Name, fmt.Errorf("at most %d users and groups can have privileges; grant them to a group", SMBGrantsMax))
	}
	return state.Change(ctx, docs, smbGrantPrefix+strings.ToLower(add.Name), func(g *SMBGrant) {
		*g = SMBGrant{add.Name, slices.Compact(slices.Sorted(slices.Values(slices.Concat(g.Privileges, add.Privileges))))}
	})
}

// RevokeSMBPrivileges takes privileges from a user or group. Without privileges it revokes all. It
// fails with [ashlar.NotExist] if the user or group has no privilege at all.
func RevokeSMBPrivileges(ctx context.Context, docs ashlar.DocumentStore, name string, privileges ...string) error {
	revoked := SMBGrant{name, privileges}
	if err := revoked.Check(); err != nil {
		return err
	}
	d, err := state.Find(ctx, docs, smbGrantPrefix+strings.ToLower(revoked.Name))
	if err != nil {
		return err
	}
	if d.Version == 0 {
		return ashlar.E("revoke privileges of", ashlar.NotExist, name, errors.New("this user or group has no privileges"))
	}
	var g SMBGrant
	if err := state.Decode(d, &g); err != nil {
		return err
	}
	g.Privileges = slices.DeleteFunc(g.Privileges, func(p string) bool { return len(privileges) == 0 || slices.Contains(revoked.Privileges, p) })
	if d.Value = nil; len(g.Privileges) > 0 { // a document without a value is deleted
		if d.Value, err = json.Marshal(g); err != nil {
			return err
		}
	}
	return docs.PutDocuments(ctx, d)
}
