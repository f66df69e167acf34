// Package weakening compares two versions of a configured object, and describes each restriction that the
// second version weakens, and each thing that it takes away. The commands and "ashlar config apply" make such a change only with --force.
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

// Effect is one weakened restriction, or one loss.
type Effect struct {
	Text string
	// Grant marks access for a client, account or key that no earlier rule of the object concerned.
	Grant bool
	// Loss marks data, access or a connection that the change takes away.
	Loss bool
	// Notice marks a loss that is the evident purpose of the change. The console asks about it, but it needs no --force.
	Notice bool
}

// Effects is the result of a comparison.
type Effects []Effect

// Addf adds an effect that is no grant.
func (e *Effects) Addf(format string, a ...any) { e.grantf(false, format, a...) }

// Losef adds a loss.
func (e *Effects) Losef(format string, a ...any) { e.addf(Effect{Loss: true}, format, a...) }

// Noticef adds a loss that needs no --force.
func (e *Effects) Noticef(format string, a ...any) {
	e.addf(Effect{Loss: true, Notice: true}, format, a...)
}

func (e *Effects) grantf(grant bool, format string, a ...any) {
	e.addf(Effect{Grant: grant}, format, a...)
}

// addf adds an effect with a text, unless the list has it.
func (e *Effects) addf(effect Effect, format string, a ...any) {
	if effect.Text = fmt.Sprintf(format, ashlar.PrintableArgs(a)...); !slices.Contains(*e, effect) {
		*e = append(*e, effect)
	}
}

// WithoutNotices returns the effects that need --force.
func (e Effects) WithoutNotices() Effects {
	return slices.DeleteFunc(slices.Clone(e), func(effect Effect) bool { return effect.Notice })
}

// WithoutGrants returns the effects that need confirmation in a command whose only purpose is to grant access.
func (e Effects) WithoutGrants() Effects {
	return slices.DeleteFunc(slices.Clone(e), func(effect Effect) bool { return effect.Grant })
}

// effectsShown is the most effects that a refusal lists.
const effectsShown = 50

// Lines returns each effect on a new, indented line.
func (e Effects) Lines() string {
	var b strings.Builder
	for _, effect := range e[:min(len(e), effectsShown)] {
		b.WriteString("\n  " + effect.Text)
	}
	if more := len(e) - effectsShown; more > 0 {
		fmt.Fprintf(&b, "\n  and %d more", more)
	}
	return b.String()
}

// Confirm fails with [ashlar.Conflict] if there is an effect and force is not set.
func (e Effects) Confirm(force bool) error {
	if force || len(e) == 0 {
		return nil
	}
	var b strings.Builder
	if slices.ContainsFunc(e, func(effect Effect) bool { return effect.Loss }) {
		b.WriteString("nothing was changed, because these effects need your confirmation:")
	} else {
		b.WriteString("nothing was changed, because the change would weaken a restriction:")
	}
	b.WriteString(e.Lines())
	if len(e.WithoutNotices()) == 0 {
		return &cmderr.Unconfirmed{Err: refusal(b.String())}
	}
	return cmderr.NeedsForce(refusal(b.String()))
}

// refusal is a complete message of the kind [ashlar.Conflict].
type refusal string

func (r refusal) Error() string { return string(r) }
func (refusal) Unwrap() error   { return ashlar.Conflict }

// missingFrom returns the items that a list lacks.
func missingFrom[T comparable](list, items []T) []T {
	return slices.DeleteFunc(slices.Clone(items), func(item T) bool { return slices.Contains(list, item) })
}
