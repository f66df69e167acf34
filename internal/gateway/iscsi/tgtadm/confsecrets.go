package tgtadm

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strings"
)

// secretPattern finds CHAP secrets, also in lines that cannot be parsed. A secret shorter than four
// characters is ignored, because it would match parts of any message.
var secretPattern = regexp.MustCompile(`(?i)(?:incoming|outgoing)(?:discovery)?user[\s="']+\S+[\s\\"']+([^\s"'<>]{4,})`)

// secrets are the CHAP secrets of a configuration. Errors and warnings quote broken lines, and must not show them.
type secrets []string

// collect adds the secrets of a file.
func (s *secrets) collect(text string) {
	for _, m := range secretPattern.FindAllStringSubmatch(text, -1) {
		*s = append(*s, m[1], strings.ToLower(m[1]), unescaped.Replace(m[1])) // the forms that messages have
	}
}

// redactor returns a replacer that hides the secrets.
func (s secrets) redactor() *strings.Replacer {
	slices.SortFunc(s, func(a, b string) int { return cmp.Compare(len(b), len(a)) }) // one may begin with another
	var pairs []string
	for _, secret := range s {
		pairs = append(pairs, secret, "***")
	}
	return strings.NewReplacer(pairs...)
}

// redact joins errors, and hides secrets in their text.
func redact(hide *strings.Replacer, all []confError) error {
	var errs []error
	for _, e := range all {
		errs = append(errs, confError{e.at, hide.Replace(e.what)})
	}
	return errors.Join(errs...)
}
