// Package weakening compares two versions of a configured object, and describes each restriction that the
// second version weakens. The commands and "ashlar config apply" make such a change only with --force.
//
// If a comparison cannot tell whether a change gives more access, it reports the change.
package weakening

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// Effect is one weakened restriction.
type Effect struct {
	Text string
	// Grant marks access for a client, account or key that no earlier rule of the object concerned.
	Grant bool
}

// Effects is the result of a comparison.
type Effects []Effect

// Addf adds an effect that is no grant.
func (e *Effects) Addf(format string, a ...any) { e.grantf(false, format, a...) }

// grantf adds an effect, unless the list has it.
func (e *Effects) grantf(grant bool, format string, a ...any) {
	if effect := (Effect{fmt.Sprintf(format, ashlar.PrintableArgs(a)...), grant}); !slices.Contains(*e, effect) {
		*e = append(*e, effect)
	}
}

// WithoutGrants returns the effects that need confirmation in a command whose only purpose is to grant access.
func (e Effects) WithoutGrants() Effects {
	return slices.DeleteFunc(slices.Clone(e), func(effect Effect) bool { return effect.Grant })
}

// effectsShown is the most effects that a refusal lists.
const effectsShown = 50

// Confirm fails with [ashlar.Conflict] if there is an effect and force is not set.
func (e Effects) Confirm(force bool) error {
	if force || len(e) == 0 {
		return nil
	}
	var b strings.Builder
	b.WriteString("nothing was changed, because the change would weaken a restriction:")
	for _, effect := range e[:min(len(e), effectsShown)] {
		b.WriteString("\n  " + effect.Text)
	}
	if more := len(e) - effectsShown; more > 0 {
		fmt.Fprintf(&b, "\n  and %d more", more)
	}
	return cmderr.Hintf(refusal(b.String()), "to allow that, add --force")
}

// refusal is a complete message of the kind [ashlar.Conflict].
type refusal string

func (r refusal) Error() string { return string(r) }
func (refusal) Unwrap() error   { return ashlar.Conflict }

// missingFrom returns the items that a list lacks.
func missingFrom[T comparable](list, items []T) []T {
	return slices.DeleteFunc(slices.Clone(items), func(item T) bool { return slices.Contains(list, item) })
}
