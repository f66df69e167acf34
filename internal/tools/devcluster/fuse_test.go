package devcluster

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestAdviceNamesEverythingThatAMountLacks(t *testing.T) {
	for name, c := range map[string]struct {
		have fuseSupport
		want []string
	}{
		"root":                    {fuseSupport{root: true, sysAdmin: true}, nil},
		"a user":                  {fuseSupport{fusermount: true}, nil},
		"a user without fuse3":    {fuseSupport{}, []string{"install the package fuse3"}},
		"a user without access":   {fuseSupport{device: os.ErrPermission, fusermount: true}, []string{"chmod 666"}},
		"a user without anything": {fuseSupport{device: os.ErrNotExist}, []string{"modprobe fuse", "fuse3"}},
		"root in a container":     {fuseSupport{device: os.ErrPermission, root: true}, []string{"--device /dev/fuse", "SYS_ADMIN"}},
	} {
		got := c.have.advice()
		items := strings.FieldsFunc(got, func(r rune) bool { return r == ';' })
		if !slices.EqualFunc(items, c.want, strings.Contains) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestOnlyAnActiveLineAllowsOtherUsers(t *testing.T) {
	for conf, want := range map[string]bool{
		"": false,
		"# user_allow_other - allows it\n#user_allow_other\n": false,
		"mount_max = 9\n user_allow_other # yes\n":            true,
	} {
		if got := allowsOtherUsers(conf); got != want {
			t.Errorf("%q: got %v, want %v", conf, got, want)
		}
	}
}
