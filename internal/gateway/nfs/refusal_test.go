package nfs

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

func TestRefusedMountsAreLogged(t *testing.T) {
	for _, c := range []struct {
		name    string
		status  status
		reason  string
		version int
	}{
		{"theirs", errAccess, "do not allow this client", 3},
		{"theirs", errAccess, "do not allow this client", 4},
		{"none", errNoEnt, "no export or directory has this path", 3},
		{"none", errNoEnt, "no export or directory has this path", 4},
	} {
		said := make(lines, 2)
		s := newSetting(t).another(func(s *setting) { s.server.refusals = socket.NewLog(slog.New(slog.NewTextHandler(said, nil))) })
		s.mkdir(s.mount.Root(), "e")
		s.export(exportOf("main", "/", "/main"), admin.Export{Volume: "main", Path: "/e", Mount: "/theirs", Rules: []admin.ExportRule{{To: "192.0.2.0/24"}}})
		if c.version == 3 {
			s.dial3("tcp").of(mountProgram, c.status, procMount, "/"+c.name)
		} else {
			s.client("one", 0).do(root, lookup(c.name)).want(24, ok).want(15, c.status)
		}
		if len(said) != 1 {
			t.Fatalf("%+v: %d lines were logged, want 1", c, len(said))
		}
		line := <-said
		for _, want := range []string{"client=127.0.0.1:", "path=/" + c.name + " ", c.reason} {
			if !strings.Contains(line, want) {
				t.Errorf("%+v: %q lacks %q", c, line, want)
			}
		}
	}
}
