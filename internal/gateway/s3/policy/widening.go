package policy

import (
	"reflect"
	"slices"
)

// Widening is a statement through which a new policy may allow more than the old policy.
type Widening struct {
	// Deny marks a Deny statement of the old policy. Otherwise it is an Allow statement of the new policy.
	Deny      bool
	Statement int // counted from 1
	// NewKeys marks an Allow statement that names only keys to which the old policy allowed nothing.
	NewKeys bool
}

// Widenings compares two policies of a bucket, statement by statement. An empty or invalid text has no statements.
func Widenings(was, now, bucket string) (all []Widening) {
	before, after := comparableStatements(was, bucket), comparableStatements(now, bucket)
	for i, s := range before {
		if s.deny && !slices.ContainsFunc(after, s.isPartOf) {
			all = append(all, Widening{Deny: true, Statement: i + 1})
		}
	}
	for i, s := range after {
		if s.deny || slices.ContainsFunc(before, s.isPartOf) {
			continue
		}
		known := slices.Contains(s.principals, "*") || slices.ContainsFunc(before, func(old comparableStatement) bool {
			return !old.deny && slices.ContainsFunc(old.principals, func(p string) bool { return slices.Contains(s.principals, p) })
		})
		all = append(all, Widening{Statement: i + 1, NewKeys: !known})
	}
	return all
}

// comparableStatement is a statement with its elements as they were written.
type comparableStatement struct {
	*statement
	elements map[string]any
}

func comparableStatements(text, bucket string) (all []comparableStatement) {
	p, err := Parse([]byte(text), bucket)
	if err != nil {
		return nil
	}
	document, _ := decode([]byte(text)) // Parse has done the same
	for i, value := range list(document["Statement"]) {
		elements, _ := value.(map[string]any)
		all = append(all, comparableStatement{&p.statements[i], elements})
	}
	return all
}

// isPartOf reports whether another statement has the same effect, and certainly applies wherever s applies.
func (s comparableStatement) isPartOf(wide comparableStatement) bool {
	if s.deny != wide.deny || s.notPrincipal != wide.notPrincipal {
		return false
	}
	within := func(name string) bool {
		return isSubset(stringList(s.elements[name]), stringList(wide.elements[name])) &&
			isSubset(stringList(wide.elements["Not"+name]), stringList(s.elements["Not"+name]))
	}
	principals := isSubset(s.principals, wide.principals)
	if s.notPrincipal {
		principals = isSubset(wide.principals, s.principals)
	}
	conditions, _ := s.elements["Condition"].(map[string]any)
	needed, _ := wide.elements["Condition"].(map[string]any)
	for operator, block := range needed {
		if !reflect.DeepEqual(conditions[operator], block) {
			return false
		}
	}
	return principals && within("Action") && within("Resource")
}

func isSubset(items, of []string) bool {
	return !slices.ContainsFunc(items, func(item string) bool { return !slices.Contains(of, item) })
}
