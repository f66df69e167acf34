package admin

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
)

// HomesShare is the name of the share that serves home directories, like the section [homes] of
// smb.conf(5). Each user sees it under the user's own name. If its path has no variable,
// [Share.Check] appends %S.
const HomesShare = "homes"

// The variables of smb.conf(5) that may be components of a share's path.
var (
	userVariables  = []string{"%U", "%u", "%S"}
	groupVariables = []string{"%D", "%G"}
)

// IsHomes reports whether s is the share of the home directories.
func (s *Share) IsHomes() bool { return strings.EqualFold(s.Name, HomesShare) }

// PerUser reports whether each user has a separate directory in the share. Gateways create that
// directory when the user first connects.
func (s *Share) PerUser() bool {
	return slices.ContainsFunc(strings.Split(s.Path, "/"), IsUserVariable)
}

// SplitPath splits the path before its first variable. For /home/%D/%U it returns /home and %D/%U.
// The variables are %U (login name in lower case), %u (Unix account), %S (name of a home share),
// %D (domain) and %G (primary group).
func (s *Share) SplitPath() (fixed, variable string) {
	before, after, found := strings.Cut(s.Path, "/%")
	if !found {
		return s.Path, ""
	}
	return path.Join("/", before), "%" + after
}

// IsUserVariable reports whether a component of a share's path stands for a user's name.
func IsUserVariable(component string) bool { return slices.Contains(userVariables, component) }

func (s *Share) checkVariables() error {
	for name := range strings.SplitSeq(s.Path, "/") {
		switch {
		case !strings.Contains(name, "%"):
		case !IsUserVariable(name) && !slices.Contains(groupVariables, name):
			return fmt.Errorf("the path %q cannot contain %%, except in a component that is one of the variables %s",
				s.Source(), strings.Join(slices.Concat(userVariables, groupVariables), ", "))
		case !s.PerUser():
			return fmt.Errorf("the path %q has the variable %s, so it must also have %%U or %%u", s.Source(), name)
		case name == "%S" && !s.IsHomes():
			return fmt.Errorf("%%S is a user's name only in the share %s: use %%U in the path", HomesShare)
		}
	}
	if s.PerUser() && s.Guest { // a guest could claim any unknown user name
		return errors.New("a share with a directory for each user cannot allow guests")
	}
	if s.PerUser() && s.Options["force user"] == "nobody" { // Samba would deny access to the private directories
		return errors.New("a share with a directory for each user cannot map all users to nobody: remove `--squash all` or `force user`")
	}
	return nil
}
