package admin

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// removedUser replaces the last entry of Share.Users, because an empty list would allow everyone. No account has this name.
const removedUser = "(removed user)"

// sambaListEntry matches an entry of a list in smb.conf.
const sambaListEntry = `(?:"[^"]*"|[^\s,;"])+`

// removeUser takes from a user the rights that the share gives to the name, and reports whether there were any.
// It keeps the lists that restrict the name.
func (s *Share) removeUser(name string) (changed bool) {
	isUser := func(entry string) bool { return strings.EqualFold(strings.Trim(entry, `"`), name) }
	if changed = slices.ContainsFunc(s.Users, isUser); changed {
		if s.Users = slices.DeleteFunc(s.Users, isUser); len(s.Users) == 0 {
			s.Users = []string{removedUser}
		}
	}
	for _, option := range []string{"admin users", "write list"} {
		if s.Options[option] == "" {
			continue
		}
		entries := regexp.MustCompile(sambaListEntry).FindAllString(s.Options[option], -1)
		if !slices.ContainsFunc(entries, isUser) {
			continue
		}
		changed, s.Options[option] = true, strings.Join(slices.DeleteFunc(entries, isUser), " ")
		if s.Options[option] == "" {
			delete(s.Options, option)
		}
	}
	return changed
}

// removeUserFromShares keeps a later user with the same name from the rights of a removed user.
func removeUserFromShares(ctx context.Context, docs ashlar.DocumentStore, name string) error {
	shares, err := ReadShares(ctx, docs)
	if err != nil {
		return err
	}
	for _, s := range shares {
		if !s.removeUser(name) {
			continue
		}
		err := ChangeShare(ctx, docs, s.Name, func(s *Share) error {
			s.removeUser(name)
			return nil
		})
		if err != nil && !errors.Is(err, ashlar.NotExist) {
			return err
		}
	}
	return nil
}
