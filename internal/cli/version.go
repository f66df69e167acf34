package cli

import (
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"
	"golang.org/x/mod/module"
)

// version is the release that this binary was built as. If it is empty, the binary reports the
// version of its module, which `go install ...@VERSION` and a build in a checkout record.
var version = ""

// unversioned is what a binary is called that was built from mere files.
const unversioned = "development"

type versionInfo struct {
	Version string `json:"version"`
	Commit  string `json:"commit,omitempty"`
	Go      string `json:"go"`
}

func newVersionCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "print the version",
		Long:  "Prints the version of this binary, the commit it was built from and the Go release.\n\n" + exits(exitOK, exitUsage),
		Example: `  ashlar version
  ashlar version -json`,
		Args: args(0, 0),
		RunE: func(*cobra.Command, []string) error { return runVersion(g) },
	}
}

func runVersion(g *global) error {
	v := thisVersion()
	if g.json {
		return printJSON(g.Out, v)
	}
	g.sayf("ashlar %s (commit %s, %s)", v.Version, orNone(v.Commit), v.Go)
	return nil
}

// thisVersion is the version of this binary.
func thisVersion() versionInfo {
	bi, ok := debug.ReadBuildInfo()
	if !ok {
		bi = new(debug.BuildInfo)
	}
	return versionOf(version, bi)
}

// versionOf is what a binary was built from: the release that it was said to be, if any, and
// what Go put into it.
func versionOf(release string, bi *debug.BuildInfo) versionInfo {
	v := versionInfo{Version: release, Go: runtime.Version()}
	if v.Version == "" {
		v.Version = bi.Main.Version
	}
	if v.Version == "" || v.Version == "(devel)" {
		v.Version = unversioned
	}
	for _, s := range bi.Settings {
		if s.Key == "vcs.revision" {
			v.Commit = s.Value
		}
	}
	if v.Commit == "" { // a module has no repository around it; if it has no release either, its version names the commit
		v.Commit, _ = module.PseudoVersionRev(bi.Main.Version)
	}
	return v
}
