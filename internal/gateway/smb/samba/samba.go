// Package samba describes the Samba that is installed on this machine.
package samba

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

// The oldest and the newest supported release.
var (
	Oldest = Release{4, 17}
	Newest = Release{4, 25}
)

// Release is the major and the minor number of a version.
type Release [2]int

// String returns a text such as "4.17".
func (r Release) String() string { return fmt.Sprintf("%d.%d", r[0], r[1]) }

// Before reports whether r is older than other.
func (r Release) Before(other Release) bool { return slices.Compare(r[:], other[:]) < 0 }

// Build is the version of Samba and the options with which it was compiled.
type Build struct {
	// Version includes the distribution's suffix. All smbd processes of a cluster must have the same one.
	Version string
	Release Release
	// CTDBSocket is the path of ctdbd's socket. It is empty if Samba was built without cluster support.
	CTDBSocket string
	PIDDir     string
}

// Installed asks the smbd in PATH. It fails with [exec.ErrNotFound] if there is none.
func Installed(ctx context.Context) (Build, error) {
	var text []byte
	for _, option := range []string{"--version", "--build-options"} {
		out, err := exec.CommandContext(ctx, "smbd", option).CombinedOutput()
		if err != nil {
			return Build{}, fmt.Errorf("`smbd %s` failed: %w: %.200s", option, err, strings.Join(strings.Fields(string(out)), " "))
		}
		text = append(text, out...)
	}
	return parse(string(text))
}

// parse reads the output of smbd --version and smbd --build-options.
func parse(text string) (b Build, err error) {
	for line := range strings.Lines(text) {
		switch name, value, _ := strings.Cut(strings.TrimSpace(line), " "); name {
		case "Version":
			b.Version = value
		case "CTDB_SOCKET:":
			b.CTDBSocket = value
		case "PIDDIR:":
			b.PIDDir = value
		}
	}
	if _, err := fmt.Sscanf(b.Version, "%d.%d", &b.Release[0], &b.Release[1]); err != nil {
		return Build{}, fmt.Errorf("`smbd --version` printed no version number: %.100q", text)
	}
	return b, nil
}
