package fusefs

import (
	"os"
	"path"
	"path/filepath"
	"strings"
)

// deniesLink reports whether Options.DenyLinks forbids a symbolic link of this name. The file is read
// each time, so a change applies to the next path walk. An unreadable file or a malformed pattern
// forbids every link.
func (f *filesystem) deniesLink(name string) bool {
	if _, err := os.Lstat(filepath.Join(f.o.DenyLinks+".d", name)); err == nil {
		return true
	}
	patterns, err := os.ReadFile(f.o.DenyLinks)
	if err != nil {
		return true
	}
	for pattern := range strings.Lines(string(patterns)) {
		if matches, err := path.Match(strings.TrimRight(pattern, "\r\n"), name); matches || err != nil {
			return true
		}
	}
	return false
}
