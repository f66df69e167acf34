package hostcheck

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/smb/samba"
)

func TestOnlyASupportedSambaPasses(t *testing.T) {
	release := func(minor int) samba.Build {
		r := samba.Release{4, minor}
		return samba.Build{Version: r.String() + ".1", Release: r, CTDBSocket: "/run/ctdb/ctdbd.socket"}
	}
	for _, c := range []struct {
		build samba.Build
		err   error
		level Level
		what  string
	}{
		{release(17), nil, OK, "Samba 4.17.1"},
		{release(25), nil, OK, "Samba 4.25.1"},
		{release(9), nil, Warning, "older"},
		{release(26), nil, Warning, "newer"},
		{samba.Build{Version: "4.22.1", Release: samba.Release{4, 22}}, nil, Warning, "without cluster support"},
		{samba.Build{}, exec.ErrNotFound, Note, "not installed"},
		{samba.Build{}, errors.New("a library is missing"), Warning, "a library is missing"},
	} {
		var f Findings
		judgeSamba(&f, c.build, c.err)
		if len(f) != 1 || f[0].Level != c.level || !strings.Contains(f[0].What, c.what) {
			t.Errorf("%+v, %v: got %+v, want %s with %q", c.build, c.err, f, c.level, c.what)
		}
	}
}
