package tgtadm

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// option is one that tgtadm has.
type option struct {
	long  string
	short byte
	value bool // it takes one
}

// options in the order in which the help shows them.
var options = []option{
	{"lld", 'L', true}, {"mode", 'm', true}, {"op", 'o', true}, {"tid", 't', true},
	{"sid", 's', true}, {"cid", 'c', true}, {"lun", 'l', true},
	{"name", 'n', true}, {"value", 'v', true},
	{"backing-store", 'b', true}, {"bstype", 'E', true}, {"bsopts", 'S', true}, {"bsoflags", 'f', true}, {"blocksize", 'y', true},
	{"targetname", 'T', true}, {"initiator-address", 'I', true}, {"initiator-name", 'Q', true},
	{"user", 'u', true}, {"password", 'p', true}, {"outgoing", 'O', false},
	{"params", 'P', true}, {"device-type", 'Y', true}, {"force", 'F', false},
	{"bus", 'B', true}, {"host", 'H', true}, {"control-port", 'C', true},
	{"debug", 'd', false}, {"help", 'h', false}, {"version", 'V', false},
}

// usage is an error of the command line, before anything is asked of anybody.
type usage struct {
	text string
	code int
	// bare has no name of the program before it.
	bare bool
	// try adds where to find help.
	try bool
}

func (u usage) Error() string { return u.text }

// given is one option of a command line.
type given struct {
	short byte
	value string
}

// getopt cuts a command line into options as getopt_long(3) does: long ones may
// be shortened while they mean one, values stand behind = or in the next
// argument, short options may be written together, and order does not matter.
//
// single says that a long option may stand behind one dash, as tgt-admin takes them.
func getopt(opts []option, args []string, single bool) ([]given, []string, error) {
	var out []given
	var rest []string
	for len(args) > 0 {
		a := args[0]
		args = args[1:]
		switch {
		case a == "--":
			return out, append(rest, args...), nil
		case strings.HasPrefix(a, "--") || single && longBehindOneDash(opts, a):
			if a[1] != '-' {
				a = "-" + a
			}
			g, left, err := longOption(opts, a, args)
			if err != nil {
				return nil, nil, err
			}
			out, args = append(out, g), left
		case len(a) > 1 && a[0] == '-':
			gs, left, err := shortOptions(opts, a[1:], args)
			if err != nil {
				return nil, nil, err
			}
			out, args = append(out, gs...), left
		default:
			rest = append(rest, a)
		}
	}
	return out, rest, nil
}

// WithoutPassword returns the options of a command line of tgtadm by their long names, with
// instead for the password; none if they can not be read.
func WithoutPassword(args []string, instead string) (out []string) {
	all, _, _ := getopt(options, args, false)
	for _, g := range all {
		o := options[slices.IndexFunc(options, func(o option) bool { return o.short == g.short })]
		out = append(out, "--"+o.long)
		if o.long == "password" {
			g.value = instead
		}
		if o.value {
			out = append(out, g.value)
		}
	}
	return out
}

// longBehindOneDash tells -show from options of one letter that stand together.
func longBehindOneDash(opts []option, a string) bool {
	name, _, _ := strings.Cut(a, "=")
	return len(name) > 2 && name[0] == '-' && slices.ContainsFunc(opts, func(o option) bool { return strings.HasPrefix(o.long, name[1:]) })
}

func longOption(opts []option, a string, args []string) (given, []string, error) {
	name, value, has := strings.Cut(a[2:], "=")
	var like []option
	for _, o := range opts {
		if o.long == name {
			like = []option{o}
			break
		}
		if strings.HasPrefix(o.long, name) {
			like = append(like, o)
		}
	}
	fail := func(format string, v ...any) (given, []string, error) {
		return given{}, nil, usage{text: fmt.Sprintf(format, v...), code: einval, try: true}
	}
	if len(like) == 0 {
		return fail("unrecognized option '--%s'", name)
	}
	if len(like) > 1 {
		var names strings.Builder
		for _, o := range like {
			names.WriteString(" '--" + o.long + "'")
		}
		return fail("option '--%s' is ambiguous; possibilities:%s", name, &names)
	}
	o := like[0]
	switch {
	case has && !o.value:
		return fail("option '--%s' doesn't allow an argument", o.long)
	case o.value && !has && len(args) == 0:
		return fail("option '--%s' requires an argument", o.long)
	case o.value && !has:
		value, args = args[0], args[1:]
	}
	return given{o.short, value}, args, nil
}

func shortOptions(opts []option, a string, args []string) (out []given, left []string, err error) {
	for a != "" {
		i := 0
		for i < len(opts) && opts[i].short != a[0] {
			i++
		}
		if i == len(opts) {
			return nil, nil, usage{text: fmt.Sprintf("invalid option -- '%c'", a[0]), code: einval, try: true}
		}
		o := opts[i]
		a = a[1:]
		if !o.value {
			out = append(out, given{short: o.short})
			continue
		}
		if a == "" {
			if len(args) == 0 {
				return nil, nil, usage{text: fmt.Sprintf("option requires an argument -- '%c'", o.short), code: einval, try: true}
			}
			a, args = args[0], args[1:]
		}
		return append(out, given{o.short, a}), args, nil
	}
	return out, args, nil
}

// request is a command line of tgtadm that was read, not yet checked against
// what its mode allows.
type request struct {
	given []given
	mode  string // "" if it was not said
	op    string
	tid   int64 // -1: not said, as are the next
	lun   int64
	sid   int64
	cid   int64
	force bool
	// outgoing: the account is the target's.
	outgoing bool
	debug    bool
	help     bool
	version  bool
	text     map[byte]string
}

// has tells whether an option was given.
func (r *request) has(short byte) bool { _, ok := r.text[short]; return ok }

// modes by what may be written for them.
var modes = map[string]string{
	"target": "target", "tgt": "target", "logicalunit": "logicalunit", "lu": "logicalunit", "account": "account",
	"portal": "portal", "pt": "portal", "session": "session", "sess": "session", "connection": "connection", "conn": "connection",
	"system": "system", "sys": "system", "lld": "lld",
}

var ops = map[string]bool{
	"new": true, "delete": true, "bind": true, "unbind": true, "show": true, "update": true, "stat": true, "start": true, "stop": true,
}

// parse reads a command line. What is wrong with an option is said in the order
// in which they stand.
func parse(args []string) (*request, error) {
	gs, rest, err := getopt(options, args, false)
	if err != nil {
		return nil, err
	}
	r := &request{given: gs, tid: -1, lun: -1, sid: -1, cid: -1, text: map[byte]string{}}
	for _, g := range gs {
		r.text[g.short] = g.value
		if err := r.take(g); err != nil {
			return nil, err
		}
		if r.help || r.version {
			return r, nil
		}
	}
	if len(rest) > 0 {
		return nil, usage{text: fmt.Sprintf("unrecognized option '%s'", rest[0]), code: einval, try: true}
	}
	return r, nil
}

func (r *request) take(g given) error {
	switch g.short {
	case 'm':
		if r.mode = modes[g.value]; r.mode == "" {
			return usage{text: "unknown mode: " + g.value, code: 1}
		}
	case 'o':
		if r.op = g.value; !ops[g.value] {
			return usage{text: "unknown operation: " + g.value, code: 1}
		}
	case 't':
		return number(g, &r.tid)
	case 'l':
		return number(g, &r.lun)
	case 's':
		return number(g, &r.sid)
	case 'c':
		return number(g, &r.cid)
	case 'I', 'Q', 'u', 'p', 'P': // these can restrict access
		if strings.TrimSpace(g.value) == "" || strings.ContainsAny(g.value, "\r\n") {
			return usage{text: fmt.Sprintf("option '-%c' has an empty value or a line break in its value", g.short), code: einval}
		}
	case 'C', 'H', 'B', 'y':
		return number(g, new(int64))
	case 'F':
		r.force = true
	case 'O':
		r.outgoing = true
	case 'd':
		r.debug = true
	case 'h':
		r.help = true
	case 'V':
		r.version = true
	}
	return nil
}

// number reads a number of any base that C knows.
func number(g given, to *int64) error {
	n, err := strconv.ParseInt(g.value, 0, 32)
	if err != nil || n < 0 || strings.Contains(g.value, "_") {
		return usage{text: fmt.Sprintf("-%c argument value '%s' invalid", g.short, g.value), code: einval, bare: true, try: true}
	}
	*to = n
	return nil
}
