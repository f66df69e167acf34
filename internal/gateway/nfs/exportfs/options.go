package exportfs

import (
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
)

// idle are options that change nothing here, by why.
var idle = map[string][]string{
	"data is always on stable storage before it is reported as committed": {"async"},
	"writes are never delayed to batch them":                              {"wdelay", "no_wdelay"},
	"each file handle records the export that issued it":                  {"subtree_check", "no_subtree_check"},
	"nested exports are always visible":                                   {"hide", "nohide", "crossmnt", "nocrossmnt"},
	"ACLs are always enabled":                                             {"acl", "no_acl"},
	"this option does not control which clients can lock files":           {"auth_nlm", "no_auth_nlm", "secure_locks", "insecure_locks"},
	"READDIRPLUS is always enabled":                                       {"nordirplus"},
	"security labels are not supported":                                   {"security_label"},
	"pNFS is not supported":                                               {"pnfs", "no_pnfs"},
	"volumes do not depend on a local mount point":                        {"mountpoint", "mp"},
	"volumes have their own file system IDs":                              {"fsid", "uuid", "reexport"},
}

// takeValues are the options that may have the form NAME=VALUE.
var takeValues = []string{"anonuid", "anongid", "sec", "xprtsec", "fsid", "uuid", "reexport", "mountpoint", "mp"}

// terms is what options have said so far. To squash root and to squash all are two things, in whichever order they
// are said.
type terms struct {
	admin.ExportRule
	squashRoot, squashAll bool
}

// usual is what holds unless they say otherwise.
var usual = terms{ExportRule: admin.ExportRule{ReadOnly: true, UID: ashlar.Nobody, GID: ashlar.Nobody}, squashRoot: true}

func (t terms) rule(to string) admin.ExportRule {
	r := t.ExportRule
	switch r.To = to; {
	case t.squashAll:
		r.Squash = admin.SquashAll
	case t.squashRoot:
		r.Squash = admin.SquashRoot
	default:
		r.Squash = admin.SquashNone
	}
	return r
}

// listMax is the longest list of options, in bytes.
const listMax = 1 << 10

// options applies a list. What follows a sec= in it is for those flavors alone, and a rule here is the same for all.
func (p *parser) options(line int, dir, list string, t *terms) {
	if len(list) > listMax {
		p.fail(line, "the option list is longer than %d bytes", listMax)
		return
	}
	var flavors []string
	var earlier []admin.ExportRule
	for o := range strings.SplitSeq(list, ",") {
		o = strings.TrimSpace(o)
		if value, is := strings.CutPrefix(o, "sec="); is {
			if flavors != nil {
				earlier = append(earlier, t.rule(""))
			}
			flavors = append(flavors, strings.Split(value, ":")...)
			if slices.Contains(flavors, admin.SecSys) { // which lets in who says nothing of himself, too
				flavors = slices.DeleteFunc(flavors, func(f string) bool { return f == "none" })
			}
			o = "sec=" + strings.Join(flavors, ":")
		}
		p.option(line, dir, o, t)
	}
	r := t.rule("")
	if slices.ContainsFunc(earlier, func(e admin.ExportRule) bool {
		return e.ReadOnly != r.ReadOnly || e.Squash != r.Squash || e.AnyPort != r.AnyPort
	}) {
		p.fail(line, "%s: different options per security flavor are not supported: give all flavors the same options, or remove some flavors", list)
	}
}

// option applies one option.
func (p *parser) option(line int, dir, o string, t *terms) {
	name, value, hasValue := strings.Cut(o, "=")
	if hasValue && !slices.Contains(takeValues, name) { // such as rw=HOST of other systems, which is a restriction
		p.fail(line, "option %q is not supported", o)
		return
	}
	id := func(to *uint32) {
		n, err := strconv.ParseInt(value, 10, 64) // -2 is nobody, too
		if err != nil || n < -1<<31 || n >= 1<<32 {
			p.fail(line, "%s: the value must be a number", o)
		}
		*to = uint32(n)
	}
	switch name {
	case "", "sync":
	case "ro", "rw":
		t.ReadOnly = name == "ro"
	case "root_squash", "no_root_squash":
		t.squashRoot = name == "root_squash"
	case "all_squash", "no_all_squash":
		t.squashAll = name == "all_squash"
	case "insecure", "secure":
		t.AnyPort = name == "insecure"
	case "anonuid":
		id(&t.UID)
	case "anongid":
		id(&t.GID)
	case "sec", "xprtsec":
		sec, xprtsec := value, t.Xprtsec
		if name == "xprtsec" {
			sec, xprtsec = t.Sec, value
		}
		if value == "" {
			p.fail(line, "%s: the option needs a value", o)
		} else if err := t.SetSecurity(sec, xprtsec); err != nil {
			p.fail(line, "%v", err)
		}
	default:
		if name == "fsid" && (value == "0" || value == "root") {
			p.root(line, dir)
		} else {
			p.pass(line, name, o)
		}
	}
}

// root has a directory be what clients of NFS 4 see as the root.
func (p *parser) root(line int, dir string) {
	if p.top == "" {
		p.top, p.topLine = dir, line
	} else if p.top != dir {
		p.fail(line, "%s already has fsid=0 on line %d, and all clients share one NFS root: remove one fsid=0", p.top, p.topLine)
	}
}

// pass passes over an option that is idle, and refuses any other.
func (p *parser) pass(line int, name, whole string) {
	for why, names := range idle {
		if slices.Contains(names, name) {
			p.note(line, "%s is ignored: %s", name, why)
			return
		}
	}
	p.fail(line, "option %q is not supported", whole)
}
