package smbconf

import (
	"slices"
	"strings"
)

// Samba has no trailing comments: it reads "read only = no ; staff" as the value "no ; staff".

// noteComment records a parameter that may end in a comment. With dropComments, it removes the comment.
func (p *parser) noteComment(v parameter) parameter {
	if i := strings.IndexAny(v.value, ";#"); i >= 0 {
		if p.trailing[v.line] = v; p.dropComments {
			v.value = squeeze(v.value[:i])
		}
	}
	return v
}

// explainComments replaces the errors that only a trailing comment causes. It also adds a note for each
// other imported value that seems to end in a comment, and returns their lines.
func (p *parser) explainComments(text string) (noted []int) {
	if len(p.trailing) == 0 {
		return nil
	}
	const advice = "%s ends in the comment %.40q, which Samba reads as part of the value: move the comment to a line of its own"
	_, without := parse(text, true)
	failed, caused := map[int]bool{}, map[int]bool{}
	for _, e := range p.errs {
		_, caused[e.line] = p.trailing[e.line]
		failed[e.line] = true
	}
	for _, e := range without.errs {
		delete(caused, e.line)
	}
	p.errs = slices.DeleteFunc(p.errs, func(e remark) bool { return caused[e.line] })
	for line, v := range p.trailing {
		switch i := strings.IndexAny(v.value, ";#"); {
		case caused[line]:
			p.fail(line, advice, v.name, v.value[i:])
		case !failed[line] && (i == 0 || v.value[i-1] == ' ') && imported.has(keyOf(v.name)) && keyOf(v.name) != "comment":
			p.note(line, advice, v.name, v.value[i:])
			noted = append(noted, line)
		}
	}
	slices.Sort(noted)
	return noted
}
