//go:build linux

package smb

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
)

// Samba looks at who may do what when a client connects. Who may do less than before has to connect again.

// closing returns the message of smbcontrol(1) for the clients of a share as it was, "" if they may all stay.
func closing(was *admin.Share, shares []admin.Share) string {
	i := slices.IndexFunc(shares, func(s admin.Share) bool { return strings.EqualFold(s.Name, was.Name) })
	if i < 0 {
		return "close-share"
	}
	switch s := &shares[i]; {
	case s.Source() != was.Source(), s.Mode != was.Mode, s.ReadOnly && !was.ReadOnly, was.Guest && !s.Guest, !maps.Equal(s.Options, was.Options):
		return "close-share"
	case !slices.Equal(s.Users, was.Users):
		return "close-denied-share" // those who may connect no more
	}
	return ""
}

// logOut ends the connections of those who are users no more.
func (h *head) logOut(ctx context.Context, users []admin.SMBUser) error {
	maps.Copy(h.admitted, h.accounts)
	gone := maps.Clone(h.admitted)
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
				_, _ = tool(ctx, "smbcontrol", "-s", confFile, "--", s.process, "shutdown") // or another head has ended it
			}
		}
		delete(h.admitted, name)
	}
	return nil
}
