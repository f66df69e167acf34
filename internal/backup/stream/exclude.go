package stream

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
)

// anyDepth is the part of a pattern that matches any number of directories.
const anyDepth = "**"

// Exclusions select paths that a stream omits, with all that is below them. nil omits nothing.
//
// A pattern that begins with a slash starts at the root of the volume. Any other pattern matches at every
// depth. Its parts are as in [path.Match], or "**". With a final slash, it matches only directories.
type Exclusions struct {
	// parts has the parts of all patterns. They are the states of a nondeterministic finite automaton.
	parts []patternPart
	root  matchState
	sum   [sha256.Size]byte
}

type patternPart struct {
	glob          string
	last, dirOnly bool
}

// matchState has one byte for each part of the patterns, which is 1 if the entries of a directory are
// matched against that part. Directories with equal states exclude the same relative paths.
type matchState string

// ParseExclusions compiles patterns. It returns nil if there are none.
func ParseExclusions(patterns []string) (*Exclusions, error) {
	if len(patterns) == 0 {
		return nil, nil
	}
	patterns = slices.Compact(slices.Sorted(slices.Values(patterns)))
	x := &Exclusions{sum: sha256.Sum256(fmt.Appendf(nil, "%q", patterns))}
	var firsts []int
	for _, pattern := range patterns {
		globs, err := splitPattern(pattern)
		if err != nil {
			return nil, fmt.Errorf("invalid pattern %q: %w", pattern, err)
		}
		firsts = append(firsts, len(x.parts))
		for i, glob := range globs {
			x.parts = append(x.parts, patternPart{glob, i == len(globs)-1, strings.HasSuffix(pattern, "/")})
		}
	}
	root := make([]byte, len(x.parts))
	for _, i := range firsts {
		x.activate(root, i)
	}
	x.root = matchState(root)
	return x, nil
}

// splitPattern returns the parts of a pattern, from the root on. The last one is not anyDepth.
func splitPattern(pattern string) ([]string, error) {
	globs := strings.FieldsFunc(pattern, func(r rune) bool { return r == '/' })
	switch {
	case strings.HasPrefix(pattern, "!"):
		return nil, errors.New(`a pattern cannot be negated; write \! for a name that begins with that character`)
	case slices.Contains(globs, "."), slices.Contains(globs, ".."):
		return nil, errors.New("write the path from the root of the volume, such as /scratch, without . and .. in it")
	case len(globs) <= 1 && strings.Trim(pattern, "/*") == "":
		return nil, errors.New("it excludes the whole volume")
	}
	for _, glob := range globs {
		if _, err := path.Match(glob, ""); err != nil {
			return nil, errors.New(`a [ is not closed, or a \ is at the end of a name; write \[ and \\ for these characters`)
		}
	}
	if globs[len(globs)-1] == anyDepth {
		globs[len(globs)-1] = "*"
	}
	if !strings.HasPrefix(pattern, "/") {
		globs = slices.Insert(globs, 0, anyDepth)
	}
	return globs, nil
}

func (x *Exclusions) activate(state []byte, i int) {
	for state[i] = 1; x.parts[i].glob == anyDepth; state[i] = 1 {
		i++
	}
}

// match reports whether an entry of a directory is excluded. If not, it returns the state of a subdirectory.
func (x *Exclusions) match(dir matchState, name string, isDir bool) (next matchState, excluded bool) {
	state := make([]byte, len(x.parts))
	for i, part := range x.parts {
		if dir[i] == 0 {
			continue
		}
		switch matches, _ := path.Match(part.glob, name); { // ParseExclusions has checked the syntax
		case part.glob == anyDepth:
			x.activate(state, i)
		case matches && !part.last:
			x.activate(state, i+1)
		case matches && (isDir || !part.dirOnly):
			return "", true
		}
	}
	if !isDir {
		return "", false
	}
	return matchState(state), false
}

// Excludes reports whether a path or one of its parents is excluded. The path of a directory ends with a slash.
func (x *Exclusions) Excludes(file string) bool { return x != nil && x.excludesBelow(x.root, file) }

// excludesBelow is Excludes for a path or an object's key that starts at a directory.
func (x *Exclusions) excludesBelow(state matchState, file string) (excluded bool) {
	names := strings.FieldsFunc(file, func(r rune) bool { return r == '/' })
	for i := 0; i < len(names) && !excluded; i++ {
		state, excluded = x.match(state, names[i], i < len(names)-1 || strings.HasSuffix(file, "/"))
	}
	return excluded
}

// SnapshotID returns the [Snapshot.ID] of a snapshot without the excluded paths. It differs for
// other patterns, so a backup neither builds on nor resumes a backup that had other exclusions.
func (x *Exclusions) SnapshotID(id string) string {
	if x == nil || id == "" {
		return id
	}
	if strings.HasSuffix(id, withBuckets) { // an ID without this suffix stands for a stream that has the excluded keys
		id += "-keys"
	}
	return fmt.Sprintf("%s-%x", id, x.sum[:8])
}
