//go:build linux

package smb

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
)

// Samba reads the privileges of a user from a database at login. Each gateway fills its own copy from the cluster's
// records. In a database that CTDB replicates, a gateway with outdated records could grant a revoked privilege again.
const (
	privilegesDB   = "account_policy.tdb"
	privilegesFile = runDir + "/state/" + privilegesDB
	eraseTool      = "dbwrap_tool"
)

// grant is an entry of privilegesDB.
type grant struct {
	admin.SMBGrant
	id string // the UID of the user, or the GID of the group
}

// applyPrivileges makes privilegesDB match the cluster's records, and disconnects the users who lose a privilege.
func (in *instance) applyPrivileges(ctx context.Context, wanted []admin.SMBGrant) (lacks error) {
	if in.smbd() == nil { // names cannot be resolved before the server has its SID and winbindd runs
		in.granted = map[string]grant{}
		return os.RemoveAll(privilegesFile)
	}
	var revoked []grant
	for _, g := range in.granted {
		if !in.stillGranted(g, wanted) {
			revoked = append(revoked, g)
		}
	}
	if len(revoked) > 0 { // `net sam rights revoke` would fail for an account that no longer exists
		if _, err := tool(ctx, eraseTool, "--configfile="+confFile, "--persistent", privilegesFile, "erase"); err != nil {
			return fmt.Errorf("cannot revoke SMB privileges: %w", err)
		}
		clear(in.granted)
		in.revoked = append(in.revoked, revoked...)
	}
	if _, err := exec.LookPath(eraseTool); err != nil && len(wanted) > 0 {
		return fmt.Errorf("cannot grant SMB privileges, because they could not be revoked: install the package with Samba's %s", eraseTool)
	}
	for _, g := range wanted {
		if slices.Equal(in.granted[g.Name].Privileges, g.Privileges) {
			continue
		}
		if err := in.grant(ctx, g); err != nil {
			lacks = errors.Join(lacks, fmt.Errorf("cannot grant privileges to %s: %w; create the account on every gateway, or run `ashlar smb privilege revoke '%[1]s'`", g.Name, err))
		}
	}
	if len(in.revoked) == 0 {
		return lacks
	}
	err := in.endSessions(ctx, func(s session) bool {
		return slices.ContainsFunc(in.revoked, func(g grant) bool { return g.covers(ctx, s.uid) })
	})
	if err == nil {
		in.revoked = nil
	}
	return errors.Join(lacks, err)
}

// stillGranted reports whether the same account is to keep all privileges of g.
func (in *instance) stillGranted(g grant, wanted []admin.SMBGrant) bool {
	if uid, local := in.accounts[g.Name]; local && strconv.Itoa(int(uid)) != g.id {
		return false
	}
	i := slices.IndexFunc(wanted, func(w admin.SMBGrant) bool { return w.Name == g.Name })
	return i >= 0 && !slices.ContainsFunc(g.Privileges, func(p string) bool { return !slices.Contains(wanted[i].Privileges, p) })
}

func (in *instance) grant(ctx context.Context, g admin.SMBGrant) error {
	if err := g.Check(); err != nil { // a later release may have written it
		return err
	}
	database := "passwd"
	name, isGroup := strings.CutPrefix(g.Name, "@")
	if isGroup {
		database = "group"
	}
	out, err := tool(ctx, "getent", database, "--", name)
	fields := strings.Split(out, ":")
	if err != nil || len(fields) < 3 {
		return errors.New("the gateway's machine does not know this user or group")
	}
	switch {
	case strings.Contains(name, `\`):
	case isGroup:
		name = `Unix Group\` + name
	default:
		name = in.server.Name + `\` + name
	}
	if _, err = tool(ctx, append([]string{"net", "-s", confFile, "sam", "rights", "grant", name}, g.Privileges...)...); err == nil {
		in.granted[g.Name] = grant{g, fields[2]}
	}
	return err
}

// covers reports whether the grant may apply to the user with a UID.
func (g grant) covers(ctx context.Context, uid string) bool {
	if !strings.HasPrefix(g.Name, "@") {
		return g.id == uid
	}
	groups, err := tool(ctx, "id", "--groups", uid)
	return err != nil || slices.Contains(strings.Fields(groups), g.id)
}
