//go:build linux

package smb

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/ashlarfs/ashlar/admin"
)

// Samba looks at who may do what when a client connects. Who may do less than before has to connect again.

// withdraw disconnects the clients that a change of a share has taken rights from.
func (in *instance) withdraw(ctx context.Context, was *admin.Share, shares []admin.Share) error {
	switch message := closing(was, shares); {
	case message == "":
		return nil
	case was.IsHomes():
		// Each smbd process copies [homes] at login, and keeps the copy when it reloads the configuration.
		return in.endSessions(ctx, func(session) bool { return true })
	default:
		return in.control(ctx, message, was.Name)
	}
}

// endSessions closes the connections to this gateway that have a matching session.
func (in *instance) endSessions(ctx context.Context, matches func(session) bool) error {
	smbd := in.smbd()
	if smbd == nil {
		return nil
	}
	out, err := tool(ctx, withCTDBConfig("ctdb", "pnn")...)
	node, parseErr := strconv.Atoi(strings.TrimSpace(out))
	if err = cmp.Or(err, parseErr); err != nil {
		return fmt.Errorf("cannot disconnect the SMB clients that have lost access: %w", err)
	}
	all, err := sessions(ctx)
	for _, s := range all {
		number, here := strings.CutPrefix(s.process, strconv.Itoa(node)+":")
		pid, _ := strconv.Atoi(number)
		if group, _ := syscall.Getpgid(pid); here && group == smbd.process.Pid && matches(s) {
			_ = syscall.Kill(pid, syscall.SIGTERM) // or it has ended
		}
	}
	return err
}

// closing returns the message of smbcontrol(1) for the clients of a share as it was, "" if they may all stay.
func closing(was *admin.Share, shares []admin.Share) string {
	i := slices.IndexFunc(shares, func(s admin.Share) bool { return strings.EqualFold(s.Name, was.Name) })
	if i < 0 {
		return "close-share"
	}
	switch s := &shares[i]; {
	case s.Source() != was.Source(), s.Mode != was.Mode, s.Team != was.Team, s.TeamGID != was.TeamGID, was.ClientsCache() && !s.ClientsCache(),
		s.ReadOnly && !was.ReadOnly, was.Guest && !s.Guest, !maps.Equal(s.Options, was.Options):
		return "close-share"
	case !slices.Equal(s.Users, was.Users):
		return "close-denied-share" // those who may connect no more
	}
	return ""
}

// logOut ends the connections of those who are users no more.
func (in *instance) logOut(ctx context.Context, users []admin.SMBUser) error {
	maps.Copy(in.admitted, in.accounts)
	gone := maps.Clone(in.admitted)
	for _, u := range users {
		delete(gone, u.Name)
	}
	for name, uid := range gone {
		all, err := sessions(ctx)
		if err != nil {
			return err
		}
		for _, s := range all {
			if s.uid == strconv.Itoa(int(uid)) {
				_, _ = tool(ctx, "smbcontrol", "-s", confFile, "--", s.process, "shutdown") // or another gateway has ended it
			}
		}
		delete(in.admitted, name)
	}
	return nil
}
