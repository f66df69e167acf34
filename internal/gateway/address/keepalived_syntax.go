package address

import (
	"errors"
	"regexp"
	"slices"
	"strings"
)

// token is a word of a keepalived.conf, and where it stands.
type token struct {
	line  int
	text  string
	first bool // of its line
}

var (
	// tokenRE matches a comment, what is between quotes of either sort, a brace, or another word.
	tokenRE = regexp.MustCompile(`[#!].*|"((?:\\.|[^"])*)"?|'((?:\\.|[^'])*)'?|[{}]|(?:\$\{\w+\}|[^\s\pZ{}"#!])+`)
	// unescape leaves other escapes to the shell.
	unescape = strings.NewReplacer(`\"`, `"`, `\'`, `'`, `\\`, `\`)
)

// tokens cuts a configuration into words and braces (keepalived.conf(5)).
func tokens(text string) (out []token) {
	for i, line := range strings.Split(text, "\n") {
		for n, m := range tokenRE.FindAllStringSubmatch(line, -1) {
			switch m[0][0] {
			case '#', '!':
			case '"', '\'':
				out = append(out, token{i + 1, unescape.Replace(m[1] + m[2]), n == 0})
			default:
				out = append(out, token{i + 1, m[0], n == 0})
			}
		}
	}
	return out
}

// includes tells whether a word has other files read.
func includes(w token) bool {
	return w.first && slices.Contains([]string{"include", "includea", "includeb", "includem", "includer", "includew"}, w.text)
}

// conditional tells whether a word begins a line that counts on some machines only.
func conditional(w token) bool { return w.first && strings.HasPrefix(w.text, "@") }

// statement is the words of a line, at least one, and the block that follows them.
type statement struct {
	words []token
	block []*statement
}

func (s *statement) line() int { return s.words[0].line }

// word returns "" beyond the last.
func (s *statement) word(i int) string {
	if i >= len(s.words) {
		return ""
	}
	return s.words[i].text
}

func (s *statement) texts() (out []string) {
	for _, w := range s.words {
		out = append(out, w.text)
	}
	return out
}

// after returns the word that follows a key in any of some statements, the last of several.
func after(key string, all ...*statement) (value token) {
	for _, s := range all {
		if i := slices.Index(s.texts(), key); i >= 0 && i+1 < len(s.words) {
			value = s.words[i+1]
		}
	}
	return value
}

// named returns the statements that begin with one of some words.
func named(all []*statement, keys ...string) []*statement {
	return slices.DeleteFunc(slices.Clone(all), func(s *statement) bool { return !slices.Contains(keys, s.word(0)) })
}

// within returns what the blocks of those have.
func within(all []*statement, keys ...string) (out []*statement) {
	for _, s := range named(all, keys...) {
		out = append(out, s.block...)
	}
	return out
}

// statements puts words together. A { may stand on a line of its own.
func statements(words []token) ([]*statement, error) {
	open := []*statement{{}}
	var now *statement
	for _, w := range words {
		outer := open[len(open)-1]
		switch {
		case w.text == "{" && now == nil:
			return nil, badLine(w.line, errors.New("invalid keepalived syntax: expected a keyword before {"))
		case w.text == "{":
			open, now = append(open, now), nil
		case w.text == "}" && len(open) == 1:
			return nil, badLine(w.line, errors.New("unexpected }: no block is open"))
		case w.text == "}":
			open, now = open[:len(open)-1], nil
		case now == nil || w.first:
			now = &statement{words: []token{w}}
			outer.block = append(outer.block, now)
		default:
			now.words = append(now.words, w)
		}
	}
	if len(open) > 1 {
		return nil, badLine(open[len(open)-1].line(), errors.New("the block that starts here has no closing }"))
	}
	return open[0].block, nil
}
