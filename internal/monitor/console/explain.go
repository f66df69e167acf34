package console

import "regexp"

// namedField is the field of a form that stands for a flag.
type namedField struct {
	label string
	box   bool // the user ticks it
}

// fields returns the fields of a command's form by the names of their flags.
func (c *Command) fields() map[string]namedField {
	all := map[string]namedField{}
	for _, f := range c.Flags {
		all[f.Name] = namedField{f.Name, f.Switch}
	}
	return all
}

// fields returns the questions by their keys. A key is the name of the flag that gets the answer.
func (qs *Questions) fields() map[string]namedField {
	all := map[string]namedField{}
	for _, q := range qs.List {
		if q.Control != Hidden {
			all[q.Key] = namedField{q.Label, q.Control == Checkbox}
		}
	}
	return all
}

// flagInError finds the flags in an error. The other alternatives skip command lines and quoted values.
var flagInError = regexp.MustCompile(`"(?:[^"\\\n]|\\.)*"|\bashlar [^;\n]*|(^|[\s(])(add |give )?--([a-z][a-z0-9-]*)`)

// explained splits the error of a command into phrases, and replaces its flags by the fields of a form.
func explained(text string, fields map[string]namedField) (out []phrase) {
	for _, p := range phrases(text, inProse) {
		done := 0
		for _, m := range flagInError.FindAllStringSubmatchIndex(p.Words, -1) {
			if m[6] < 0 {
				continue
			}
			f, ok := fields[p.Words[m[6]:m[7]]]
			if !ok {
				continue
			}
			verb := ""
			if m[4] >= 0 {
				verb = map[bool]string{true: "tick ", false: "fill in "}[f.box]
			}
			out, done = append(out, phrase{Words: p.Words[done:m[3]] + verb, Field: f.label}), m[1]
		}
		p.Words = p.Words[done:]
		out = append(out, p)
	}
	return out
}
