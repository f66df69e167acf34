package released

import (
	"context"
	"go/types"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

// api are the packages that programs outside of this repository import.
var api = []string{"github.com/ashlarfs/ashlar", "github.com/ashlarfs/ashlar/client"}

// TestProgramsStillCompile compares what packages export with what they exported at each stored
// commit, by the rules of golang.org/x/exp/apidiff.
func TestProgramsStillCompile(t *testing.T) {
	now := load(t, ".")
	eachStored(t, func(t *testing.T, commit string) {
		dir := t.TempDir()
		if err := Source(t.Context(), commit, dir); err != nil {
			withoutHistory(t, err)
		}
		for i, old := range load(t, dir) {
			for _, c := range apidiff.Changes(old, now[i]).Changes {
				if !c.Compatible {
					t.Errorf("%s: %s", api[i], c.Message)
				}
			}
		}
	})
}

// load returns the types of the packages of api as a directory's module has them.
func load(t *testing.T, dir string) []*types.Package {
	t.Helper()
	conf := &packages.Config{Context: t.Context(), Dir: dir, Mode: packages.NeedName | packages.NeedTypes | packages.NeedExportFile}
	found, err := packages.Load(conf, api...)
	if err != nil {
		t.Fatal(err)
	}
	loaded := make([]*types.Package, len(api))
	for _, p := range found {
		if len(p.Errors) > 0 {
			t.Fatalf("%s: %v", p.PkgPath, p.Errors)
		}
		loaded[slices.Index(api, p.PkgPath)] = p.Types
	}
	return loaded
}

// TestCommandsStillWork compares what help offers with what it offered: commands, flags with
// the kinds of their values, exit statuses.
func TestCommandsStillWork(t *testing.T) {
	now, err := Commands(context.Background(), present(t))
	if err != nil {
		t.Fatal(err)
	}
	eachStored(t, func(t *testing.T, commit string) {
		for line := range strings.Lines(read(t, "testdata/"+commit+"/commands.txt")) {
			if line = strings.TrimSuffix(line, "\n"); !slices.Contains(now, line) {
				t.Errorf("gone: %s", line)
			}
		}
	})
}

// withoutHistory skips a test in a shallow clone, or fails it if the environment demands it.
func withoutHistory(t *testing.T, err error) {
	t.Helper()
	if os.Getenv("ASHLAR_HISTORY") == "required" {
		t.Fatal(err)
	}
	t.Skip(err)
}
