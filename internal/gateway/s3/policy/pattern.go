package policy

import (
	"slices"
	"strings"
	"unicode/utf8"
)

// Two bytes that valid UTF-8 never contains stand for the wildcards in an expanded pattern.
// The characters "*" and "?" in the value of a variable therefore match only themselves.
const (
	anyText      = 0xff
	anyCharacter = 0xfe
)

var wildcards = strings.NewReplacer("*", string([]byte{anyText}), "?", string([]byte{anyCharacter}))

// pattern is a text with wildcards and policy variables.
type pattern []segment

type segment struct {
	text       string // literal text, or the default of the variable
	variable   lookup // nil for literal text
	hasDefault bool
}

// parsePattern parses a text in which "*" and "?" are wildcards if wild is set.
func (p *parser) parsePattern(text string, wild bool) (pattern, error) {
	var out pattern
	for {
		literal, rest, found := text, "", false
		if p.variables {
			literal, rest, found = strings.Cut(text, "${")
		}
		if wild {
			literal = wildcards.Replace(literal)
		}
		if out = append(out, segment{text: literal}); !found {
			return out, nil
		}
		var name string
		if name, text, found = strings.Cut(rest, "}"); !found {
			return nil, malformed("A policy variable has no closing brace: ${%s", rest)
		}
		s, err := p.parseVariable(name)
		if err != nil {
			return nil, err
		}
		out = append(out, s)
	}
}

// parseVariable parses the text between the braces of ${KEY} or ${KEY, 'DEFAULT'}.
func (p *parser) parseVariable(text string) (segment, error) {
	if text == "*" || text == "?" || text == "$" {
		return segment{text: text}, nil
	}
	name, fallback, hasDefault := strings.Cut(text, ",")
	fallback, opened := strings.CutPrefix(strings.TrimSpace(fallback), "'")
	fallback, closed := strings.CutSuffix(fallback, "'")
	k, ok := p.findKey(strings.TrimSpace(name))
	if !ok || hasDefault && (!opened || !closed) {
		return segment{}, malformed("Policy has an invalid variable: ${%s}", text)
	}
	return segment{text: fallback, variable: k.values, hasDefault: hasDefault}, nil
}

// expand replaces the variables. It fails if one has neither a single value nor a default.
func (p pattern) expand(r *Request) (string, bool) {
	if len(p) == 1 {
		return p[0].text, true
	}
	var b strings.Builder
	for _, s := range p {
		text := s.text
		if s.variable != nil {
			if values := s.variable(r); len(values) == 1 && utf8.ValidString(values[0]) {
				text = values[0]
			} else if !s.hasDefault {
				return "", false
			}
		}
		if b.WriteString(text); b.Len() > SizeMax {
			return "", false
		}
	}
	return b.String(), true
}

func (p pattern) match(text string, r *Request) bool {
	expanded, ok := p.expand(r)
	return ok && glob(expanded, text)
}

func matchAny(patterns []pattern, text string, r *Request) bool {
	return slices.ContainsFunc(patterns, func(p pattern) bool { return p.match(text, r) })
}

// glob matches an expanded pattern. It backtracks only to the last anyText, so its time is at most
// proportional to the product of the two lengths.
func glob(pattern, text string) bool {
	p, t, afterStar, resume := 0, 0, -1, 0
	for t < len(text) {
		switch {
		case p < len(pattern) && pattern[p] == anyText:
			p++
			afterStar, resume = p, t
		case p < len(pattern) && pattern[p] == anyCharacter:
			_, size := utf8.DecodeRuneInString(text[t:])
			p, t = p+1, t+size
		case p < len(pattern) && pattern[p] == text[t]:
			p, t = p+1, t+1
		case afterStar >= 0:
			_, size := utf8.DecodeRuneInString(text[resume:])
			resume += size
			p, t = afterStar, resume
		default:
			return false
		}
	}
	for p < len(pattern) && pattern[p] == anyText {
		p++
	}
	return p == len(pattern)
}
