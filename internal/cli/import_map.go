package cli

import (
	"path"
	"strings"
)

// place finds where a directory of another server is now: by the longest --map that leads to it, or on a
// mounted volume. volume names the GlusterFS or CephFS volume that has the directory, or is empty. A --map
// for that volume (VOLUME:/DIRECTORY=...) takes precedence over the others.
func (g *global) place(volume, dir string, places []string) (r remote, err error) {
	best, bestNamesVolume := "", false
	for _, p := range places {
		from, to, ok := strings.Cut(p, "=")
		at, isRemote := parseRemote(to)
		source, namesVolume := parseRemote(from)
		if namesVolume {
			from = "/" + source.name
		}
		if !ok || !path.IsAbs(from) || !isRemote {
			return r, usagef("invalid --map %q: must be DIRECTORY=VOLUME:/PATH", p)
		}
		from = path.Clean(from)
		rest, below := cutDir(dir, from)
		if !below || source.volume != volume && namesVolume || bestNamesVolume && !namesVolume {
			continue
		}
		if len(from) > len(best) || namesVolume && !bestNamesVolume {
			best, bestNamesVolume = from, namesVolume
			r, _ = parseRemote(at.volume + ":" + path.Join("/", at.name, rest))
		}
	}
	if best != "" {
		return r, nil
	}
	if volume != "" {
		return r, usagef("%s is in volume %s of the old cluster: give its new location with --map %[2]s:%[1]s=VOLUME:/PATH", dir, volume)
	}
	text, err := g.locate(dir, "give --map "+dir+"=VOLUME:/PATH")
	if err != nil {
		return r, err
	}
	return needRemote(text)
}

// cutDir reports whether a clean path is dir or lies below it, and returns the rest of the path.
func cutDir(name, dir string) (rest string, within bool) {
	if name == dir {
		return "", true
	}
	return strings.CutPrefix(name, strings.TrimSuffix(dir, "/")+"/")
}
