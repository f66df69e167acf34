//go:build linux

package smb

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
)

// Samba trusts the path of a share. It resolves symbolic links in that path when a client connects, and the
// kernel resolves them again for later requests and for previous versions. Users of a volume can replace any
// directory of the path with a link at any moment, so no check ahead of time is enough.
//
// The gateway's mount therefore refuses to look up a link that has the name of one of these directories. The
// rule ignores where the link is: a rule by location could be evaded by renaming a parent during a path walk.

// deniedLinksFile is the value of the mount option denylinks for a volume.
func deniedLinksFile(volume string) string { return filepath.Join(deniedLinksDir, volume+".patterns") }

// denyLink protects one more name until the machine restarts. Any process may call it.
func denyLink(volume, name string) error {
	return os.MkdirAll(filepath.Join(deniedLinksFile(volume)+".d", name), 0o700)
}

// denyLinks protects the paths of shares, in addition to the paths that Samba may still be serving.
func (in *instance) denyLinks(shares []admin.Share) (err error) {
	for _, s := range shares {
		in.protected[s.Source()] = s
	}
	for volume, patterns := range deniedLinks(slices.Collect(maps.Values(in.protected))) {
		err = errors.Join(err, in.write(deniedLinksFile(volume), patterns, 0o600))
	}
	return err
}

var quotePattern = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`)

// deniedLinks returns the content of deniedLinksFile for each volume that has a share.
func deniedLinks(shares []admin.Share) map[string]string {
	patterns := map[string][]string{}
	for _, s := range shares {
		patterns[s.Volume] = append(patterns[s.Volume], client.SnapshotsDir, "@GMT-*")
		fixed, _ := s.SplitPath()
		for name := range strings.FieldsFuncSeq(fixed, func(r rune) bool { return r == '/' }) {
			patterns[s.Volume] = append(patterns[s.Volume], quotePattern.Replace(name))
		}
	}
	files := map[string]string{}
	for volume, list := range patterns {
		slices.Sort(list)
		files[volume] = strings.Join(slices.Compact(list), "\n") + "\n"
	}
	return files
}
