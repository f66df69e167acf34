package command

import (
	"path"
	"strings"

	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// MapImportedPath finds where a directory of another server is now: by the longest --map that leads to it, or on a
// mounted volume. volume names the GlusterFS or CephFS volume that has the directory, or is empty. A --map
// for that volume (VOLUME:/DIRECTORY=...) takes precedence over the others.
func (inv *Invocation) MapImportedPath(volume, dir string, places []string) (r VolumePath, err error) {
	best, bestNamesVolume := "", false
	for _, p := range places {
		from, to, ok := strings.Cut(p, "=")
		at, isRemote := ParseVolumePath(to)
		source, namesVolume := ParseVolumePath(from)
		if namesVolume {
			from = "/" + source.Name
		}
		if !ok || !path.IsAbs(from) || !isRemote {
			return r, cmderr.Usagef("invalid --map %q: must be DIRECTORY=VOLUME:/PATH", p)
		}
		from = path.Clean(from)
		rest, below := CutDir(dir, from)
		if !below || source.Volume != volume && namesVolume || bestNamesVolume && !namesVolume {
			continue
		}
		if len(from) > len(best) || namesVolume && !bestNamesVolume {
			best, bestNamesVolume = from, namesVolume
			r, _ = ParseVolumePath(at.Volume + ":" + path.Join("/", at.Name, rest))
		}
	}
	if best != "" {
		return r, nil
	}
	if volume != "" {
		return r, cmderr.Usagef("%s is in volume %s of the old cluster: give its new location with --map %[2]s:%[1]s=VOLUME:/PATH", dir, volume)
	}
	text, err := inv.Locate(dir, "give --map "+dir+"=VOLUME:/PATH")
	if err != nil {
		return r, err
	}
	return NeedVolumePath(text)
}

// CutDir reports whether a clean path is dir or lies below it, and returns the rest of the path.
func CutDir(name, dir string) (rest string, within bool) {
	if name == dir {
		return "", true
	}
	return strings.CutPrefix(name, strings.TrimSuffix(dir, "/")+"/")
}
