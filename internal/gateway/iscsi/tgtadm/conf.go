package tgtadm

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// Limits on targets.conf with all that it includes.
const (
	confBytesMax   = 4 << 20
	confFilesMax   = 1000
	confDepthMax   = 8 // of included files, and of blocks
	confErrorsMax  = 100
	confDefault    = "/etc/tgt/targets.conf"
	confIncludeKey = "include"
)

// entry is a line of targets.conf, or a block of them:
//
//	key value            # or key = value
//	<key value>
//	    key value
//	</key>
//
// Names are read in any case.
type entry struct {
	at      string // file:line
	name    string // as it is written
	key     string // in lower case
	value   string
	block   bool
	entries []*entry
	named   map[string]*entry // blocks among the entries, by key and value
}

func newEntry(at, name, value string) *entry {
	return &entry{at: at, name: name, key: strings.ToLower(name), value: value}
}

// confError is something wrong in targets.conf.
type confError struct {
	at   string
	what string
}

func (e confError) Error() string { return e.at + ": " + e.what }

// files is where configurations are read from.
type files interface {
	ReadFile(name string) ([]byte, error)
	// Glob returns the files that match, and those in it for a directory. A * does not stand
	// for what is hidden. It fails if a name without any is not there.
	Glob(pattern string) ([]string, error)
}

// disk reads files of this machine, and standard input as "-".
type disk struct{ in io.Reader }

func (d disk) ReadFile(name string) ([]byte, error) {
	if name == "-" {
		return io.ReadAll(io.LimitReader(d.in, confBytesMax+1))
	}
	return os.ReadFile(name)
}

func (disk) Glob(pattern string) ([]string, error) {
	var names []string
	fi, err := os.Stat(pattern)
	switch {
	case err == nil && fi.IsDir():
		in, err := os.ReadDir(pattern)
		if err != nil {
			return nil, err
		}
		for _, e := range in {
			names = append(names, filepath.Join(pattern, e.Name()))
		}
	case err == nil || !strings.ContainsAny(pattern, "*?["):
		return []string{pattern}, err
	default:
		if names, err = filepath.Glob(pattern); err != nil {
			return nil, err
		}
		names = slices.DeleteFunc(names, func(name string) bool { return hidden(pattern, name) })
	}
	return slices.DeleteFunc(names, func(name string) bool {
		fi, err := os.Stat(name)
		return err == nil && !fi.Mode().IsRegular()
	}), nil
}

// alone is one file of another machine.
type alone struct{ in io.Reader }

var errAlone = errors.New("cannot read included files, because only this file was uploaded: submit each file separately, or run the command in a terminal on the machine that has the files")

func (a alone) ReadFile(string) ([]byte, error) { return disk(a).ReadFile("-") }

func (alone) Glob(string) ([]string, error) { return nil, errAlone }

// hidden tells whether a part of a name begins with a dot where its pattern does not, which
// patterns of a shell pass over.
func hidden(pattern, name string) bool {
	p, n := strings.Split(pattern, "/"), strings.Split(name, "/")
	for i := range n {
		if strings.HasPrefix(n[i], ".") && i < len(p) && !strings.HasPrefix(p[i], ".") {
			return true
		}
	}
	return false
}

// parser reads a configuration. Nothing in it is ever run.
type parser struct {
	files files
	read  int             // bytes so far
	seen  map[string]bool // files so far
	errs  []confError
	warnings
	secrets secrets
	skipped []confError // repeated includes within blocks
}

// warnings are what a reader should know of, and what stops nobody.
type warnings []string

func (w *warnings) warnf(at, format string, a ...any) {
	if len(*w) < confErrorsMax {
		*w = append(*w, ashlar.Escaped(at+": "+fmt.Sprintf(format, a...)))
	}
}

// parseConf reads a file and what it includes. The parser has all errors, each with its line.
func parseConf(f files, name string) ([]*entry, *parser) {
	p := &parser{files: f, seen: map[string]bool{}}
	top := &entry{}
	p.file(top, name, 0)
	return top.entries, p
}

func (p *parser) failf(at, format string, a ...any) {
	if len(p.errs) < confErrorsMax {
		p.errs = append(p.errs, confError{at, fmt.Sprintf(format, a...)})
	}
}

// file reads a file into a block.
func (p *parser) file(into *entry, name string, depth int) {
	if p.seen[name] {
		p.warnf(name, "the file is included more than once; it is read only the first time")
		if into.block && len(p.skipped) < confErrorsMax { // the file may have the block's access rules
			why := fmt.Sprintf("<%s> includes %s, which is read only the first time: paste its lines into this block", into.name, name)
			p.skipped = append(p.skipped, confError{into.at, why})
		}
		return
	}
	p.seen[name] = true
	b, err := p.files.ReadFile(name)
	p.read += len(b)
	switch {
	case err != nil:
		p.failf(name, "%v", reason(err))
		return
	case p.read > confBytesMax || len(p.seen) > confFilesMax:
		p.failf(name, "the configuration is too large: the limit is %d bytes in %d files", confBytesMax, confFilesMax)
		return
	}
	text := decode(b)
	p.secrets.collect(text)
	open := []*entry{into}
	for _, l := range p.lines(name, text) {
		at := fmt.Sprintf("%s:%d", name, l.number)
		if l.cut {
			p.warnf(at, `a # starts a comment, even inside a word; write \# for a literal #`)
		}
		switch {
		case strings.HasPrefix(l.text, "</"):
			open = p.closeBlock(open, at, l.text)
		case l.text[0] == '<':
			open = p.openBlock(open, at, l.text)
		default:
			p.line(open[len(open)-1], at, l.text, name, depth)
		}
	}
	for _, e := range open[1:] {
		p.failf(e.at, "<%s> is not closed with </%s>", e.name, e.name)
	}
}

func (p *parser) lines(name, text string) []logicalLine {
	var r lineReader
	r.read(text)
	if r.open != 0 {
		p.warnf(fmt.Sprintf("%s:%d", name, r.open), "the comment that starts here is never closed, so the rest of the file is ignored")
	}
	if r.long != 0 {
		p.failf(fmt.Sprintf("%s:%d", name, r.long), "the line is too long: the limit is %d bytes, including continuation lines", logicalLineMax)
	}
	return r.lines
}

// reason is an error of a file without its name.
func reason(err error) error {
	var pe *os.PathError
	if errors.As(err, &pe) {
		return pe.Err
	}
	return err
}

// openBlock begins a block, or has its entries added to one of its name. <name value/> is one
// without entries.
func (p *parser) openBlock(open []*entry, at, text string) []*entry {
	inner, ok := strings.CutSuffix(text, ">")
	inner, empty := strings.CutSuffix(inner, "/")
	name, value := cutKey(strings.TrimPrefix(inner, "<"))
	if !ok || name == "" {
		p.failf(at, "expected <name value> to start a block, not %q", text)
		return open
	}
	if len(open) > confDepthMax {
		p.failf(at, "blocks are nested more than %d levels deep", confDepthMax)
		return open
	}
	in := open[len(open)-1]
	e := newEntry(at, name, value)
	e.block = true
	id := e.key + " " + value
	if old := in.named[id]; old != nil && value != "" {
		e = old
	} else {
		in.entries = append(in.entries, e)
		if in.named == nil {
			in.named = map[string]*entry{}
		}
		in.named[id] = e
	}
	if empty {
		return open
	}
	return append(open, e)
}

func (p *parser) closeBlock(open []*entry, at, text string) []*entry {
	name := strings.TrimSpace(strings.TrimSuffix(strings.TrimPrefix(text, "</"), ">"))
	last := open[len(open)-1]
	if len(open) == 1 {
		p.failf(at, "</%s> has no matching opening tag", name)
		return open
	}
	if !strings.EqualFold(name, last.name) {
		p.failf(at, "found </%s>, but expected </%s> to close the block at %s", name, last.name, last.at)
	}
	return open[:len(open)-1]
}

func (p *parser) line(in *entry, at, text, file string, depth int) {
	name, value := cutKey(text)
	e := newEntry(at, name, value)
	optional := e.key == confIncludeKey+"optional"
	switch {
	case value == "", strings.HasPrefix(e.key, "initiator-") && strings.Trim(value, " \t,") == "": // no rule admits everybody
		p.failf(at, "option %s has a missing value", name)
	case strings.HasPrefix(value, "<<"):
		p.failf(at, "here-documents (<<) are not supported: put the value of %s on the same line", name)
	case e.key == confIncludeKey || optional:
		p.include(in, at, value, file, optional, depth)
	default:
		in.entries = append(in.entries, e)
	}
}

// include reads the files that a pattern stands for.
func (p *parser) include(in *entry, at, pattern, file string, optional bool, depth int) {
	if depth == confDepthMax {
		p.failf(at, "includes are nested more than %d levels deep", confDepthMax)
		return
	}
	if !filepath.IsAbs(pattern) {
		pattern = filepath.Join(filepath.Dir(file), pattern)
	}
	names, err := p.files.Glob(pattern)
	if errors.Is(err, fs.ErrNotExist) && optional {
		return
	}
	if errors.Is(err, errAlone) {
		p.failf(at, "%v", err)
		return
	}
	if err != nil {
		p.failf(at, "cannot include %s: %v", pattern, reason(err))
		return
	}
	slices.Sort(names)
	for _, n := range names {
		p.file(in, n, depth+1)
	}
}
