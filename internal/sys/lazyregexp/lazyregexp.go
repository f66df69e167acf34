// Package lazyregexp compiles a regular expression at its first use.
//
// Use it for package variables with long counted repetitions, such as {1,255}. Each takes tens or
// hundreds of KiB, which every command and mount would otherwise allocate at startup.
package lazyregexp

import (
	"regexp"
	"sync"
)

// Regexp is safe for concurrent use.
type Regexp struct{ compiled func() *regexp.Regexp }

// New does not check the expression. An invalid one panics at its first use.
func New(expr string) Regexp {
	return Regexp{sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })}
}

// MatchString reports whether s contains a match.
func (r Regexp) MatchString(s string) bool { return r.compiled().MatchString(s) }
