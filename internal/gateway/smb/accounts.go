//go:build linux

package smb

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
)

const (
	// userDB has the JSON user records of nss-systemd(8). The node cannot write to /etc.
	userDB = "/run/userdb"
	// recordStart begins each record of a gateway. A gateway never changes other records.
	recordStart  = `{"service":"ashlar",`
	accountGroup = "ashlar-smb"
	userDBAdvice = "install libnss-systemd, and list systemd for passwd and group in /etc/nsswitch.conf"
)

// provideAccounts creates and removes the accounts of users with CreateAccount and the groups of team
// shares, and updates h.accounts.
func (in *instance) provideAccounts(ctx context.Context, users []admin.SMBUser, shares []admin.Share) error {
	found, err := accounts(ctx, users)
	if err != nil {
		return err
	}
	records := accountRecords(users, found)
	for _, s := range shares {
		if s.Team {
			addGroupRecords(records, s.TeamGroup(), s.TeamGID)
		}
	}
	changed, problem := syncRecords(userDB, records)
	if changed {
		if found, err = accounts(ctx, users); err != nil {
			return err
		}
	}
	for _, u := range users {
		switch uid, known := found[u.Name]; {
		case !u.CreateAccount:
		case !known:
			problem = errors.Join(problem, fmt.Errorf("cannot create the account %s: %s", u.Name, userDBAdvice))
		case uid != admin.SMBAccountUID(u.Name):
			delete(found, u.Name) // the password was not meant for this account
			problem = errors.Join(problem, fmt.Errorf("cannot create the account %s, because the machine already has one: to use it, remove the SMB user and run `ashlar smb user add %[1]s`", u.Name))
		}
	}
	in.accounts = found
	return problem
}

// accountRecords returns the wanted files of userDB by name. No record hides an existing account.
func accountRecords(users []admin.SMBUser, existing map[string]uint32) map[string]string {
	records := map[string]string{}
	for _, u := range users {
		uid := admin.SMBAccountUID(u.Name)
		if other, known := existing[u.Name]; !u.CreateAccount || known && other != uid || strings.Contains(u.Name, "/") {
			continue
		}
		user := fmt.Sprintf(`%s"userName":%q,"uid":%d,"gid":%d,"locked":true,"homeDirectory":"/nonexistent","shell":"/usr/sbin/nologin"}`, recordStart, u.Name, uid, admin.SMBAccountGID)
		records[u.Name+".user"], records[fmt.Sprint(uid, ".user")] = user, user
		addGroupRecords(records, accountGroup, admin.SMBAccountGID)
	}
	return records
}

func addGroupRecords(records map[string]string, name string, gid uint32) {
	group := fmt.Sprintf(`%s"groupName":%q,"gid":%d}`, recordStart, name, gid)
	records[name+".group"], records[fmt.Sprint(gid, ".group")] = group, group
}

// findTeams reports the team shares whose group the machine does not know. Samba refuses their clients.
func findTeams(ctx context.Context, shares []admin.Share) (lacks error) {
	var groups []string
	for _, s := range shares {
		if s.Team {
			groups = append(groups, s.TeamGroup())
		}
	}
	found, err := lookUpIDs(ctx, "group", groups)
	if err != nil {
		return err
	}
	for _, s := range shares {
		if s.Team && found[s.TeamGroup()] != s.TeamGID {
			lacks = errors.Join(lacks, fmt.Errorf("%s the group of its team is unknown: %s", shareProblem(s.Name), userDBAdvice))
		}
	}
	return lacks
}

// syncRecords makes the gateway's records in a directory equal to wanted, which it consumes.
func syncRecords(dir string, wanted map[string]string) (changed bool, _ error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		if len(wanted) == 0 {
			return false, nil
		}
		err = openDirs(dir)
	}
	if err != nil {
		return false, err
	}
	for _, e := range entries {
		name := e.Name()
		text, _ := os.ReadFile(filepath.Join(dir, name)) // an unreadable record counts as another program's
		if !strings.HasPrefix(string(text), recordStart) || string(text) == wanted[name] {
			delete(wanted, name)
		} else if wanted[name] == "" {
			changed, err = true, errors.Join(err, os.Remove(filepath.Join(dir, name)))
		}
	}
	for name, text := range wanted {
		changed, err = true, errors.Join(err, config.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	return changed, err
}
