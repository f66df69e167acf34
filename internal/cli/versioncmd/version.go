package versioncmd

import (
	"cmp"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"
	"golang.org/x/mod/module"
	"golang.org/x/mod/semver"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/sys/release"
)

// BuildVersion is the version that the build set with -ldflags, or empty.
var BuildVersion = ""

// Info is the version of a binary.
type Info struct {
	Version string `json:"version"`
	Commit  string `json:"commit,omitempty"`
	Go      string `json:"go"`
}

// NewVersion returns `ashlar version`.
func NewVersion(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "print the version of this binary",
		Long: `Prints the Ashlar version of this binary, its commit if known, and the Go
version. The version of a package has the form RELEASE+BUILD, in which BUILD
identifies the commit.

` + exit.Help(exit.OK, exit.Usage),
		Example: `  ashlar version
  ashlar version -json`,
		Args: command.Args(0, 0),
		RunE: func(*cobra.Command, []string) error { return runVersion(inv) },
	}
}

func runVersion(inv *command.Invocation) error {
	v := Current()
	return inv.PrintResult(v, "ashlar %s (commit %s, %s)", v.Version, command.OrNone(v.Commit), v.Go)
}

// Current is the version of this binary.
func Current() Info {
	bi, ok := debug.ReadBuildInfo()
	if !ok {
		bi = new(debug.BuildInfo)
	}
	return versionOf(BuildVersion, bi)
}

// versionOf returns the version and commit of a binary. The version is the first of these that
// exists: the one set by the build, the module's tag, and the release number.
func versionOf(built string, bi *debug.BuildInfo) Info {
	var tag string
	if semver.IsValid(bi.Main.Version) && !module.IsPseudoVersion(bi.Main.Version) {
		tag = bi.Main.Version
	}
	v := Info{Version: cmp.Or(built, tag, release.Number()), Go: runtime.Version()}
	for _, s := range bi.Settings {
		if s.Key == "vcs.revision" {
			v.Commit = s.Value
		}
	}
	if v.Commit == "" { // `go install` has no repository, but a pseudo-version names the commit
		v.Commit, _ = module.PseudoVersionRev(bi.Main.Version)
	}
	return v
}
