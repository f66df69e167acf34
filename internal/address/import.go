package address

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
)

// Imported is what a configuration of CTDB or keepalived says of floating addresses.
type Imported struct {
	Addresses []client.Address
	Programs  []Program
	// Left is what else it says that has no place here, each as a line for people.
	Left []string
}

// Program is one that keepalived runs, as a file below the directory of the node's configuration.
type Program struct {
	Name, Text string
}

// importMax is the largest file that is read.
const importMax = 1 << 20

// Import reads CTDB's public_addresses, or a keepalived.conf. Errors have their line.
func Import(text string) (*Imported, error) {
	if len(text) > importMax {
		return nil, ashlar.E("import", ashlar.TooBig, "", errors.New("this is no list of addresses"))
	}
	text = strings.TrimPrefix(text, "\ufeff")
	read := (*Imported).ctdb
	if strings.ContainsAny(strings.ReplaceAll(text, "${", ""), "{}") {
		read = (*Imported).keepalived
	}
	in := new(Imported)
	if err := read(in, text); err != nil {
		return nil, err
	}
	if len(in.Addresses) == 0 {
		return nil, ashlar.E("import", ashlar.Invalid, "", errors.New("no address is in it"))
	}
	return in, nil
}

func badLine(n int, err error) error {
	return ashlar.E("import", ashlar.Invalid, fmt.Sprintf("line %d", n), err)
}

// add adds an address on an interface, once.
func (in *Imported) add(line int, addr, interfaces string) error {
	if !strings.Contains(addr, "/") { // both take that for the address alone
		bits := "/32"
		if strings.Contains(addr, ":") {
			bits = "/128"
		}
		addr += bits
	}
	n, err := Parse(addr)
	if err != nil {
		return badLine(line, err)
	}
	name, others, more := strings.Cut(interfaces, ",")
	if !InterfaceRE.MatchString(name) {
		return badLine(line, fmt.Errorf("%s is on no interface: %q", addr, name))
	}
	if more {
		in.Left = append(in.Left, fmt.Sprintf("line %d: %s is on %s, not on %s", line, n, name, others))
	}
	if !slices.ContainsFunc(in.Addresses, func(a client.Address) bool { return a.Net.Addr() == n.Addr() }) {
		in.Addresses = append(in.Addresses, client.Address{Net: n, Interface: name})
	}
	return nil
}

// InterfaceRE is what the kernel lets an interface be called, without what only confuses.
var InterfaceRE = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._:@-]{0,14}$`)

// ctdb reads lines ADDRESS/LENGTH INTERFACE[,INTERFACE...].
func (in *Imported) ctdb(text string) error {
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		w := strings.Fields(line)
		switch len(w) {
		case 0:
		case 2:
			if err := in.add(i+1, w[0], w[1]); err != nil {
				return err
			}
		default:
			return badLine(i+1, errors.New("want ADDRESS/LENGTH INTERFACE"))
		}
	}
	return nil
}

// token is a word of a keepalived.conf, and where it stands.
type token struct {
	line  int
	text  string
	first bool // of its line
}

// tokens cuts a configuration into words and braces. What is between quotes is one word.
func tokens(text string) (out []token) {
	for i, line := range strings.Split(text, "\n") {
		first := true
		for line = strings.TrimSpace(line); line != "" && line[0] != '#' && line[0] != '!'; line = strings.TrimSpace(line) {
			n := 1
			switch line[0] {
			case '"':
				w, rest, _ := strings.Cut(line[1:], `"`)
				out, line, first = append(out, token{i + 1, w, first}), rest, false
				continue
			case '{', '}':
			default:
				if n = strings.IndexAny(line, " \t\r{}\"#!"); n < 0 {
					n = len(line)
				}
			}
			out, line, first = append(out, token{i + 1, line[:n], first}), line[n:], false
		}
	}
	return out
}

// program has a command of keepalived's be a program here, in dir. It stands for the %s of form.
func (in *Imported) program(w token, dir, form string) {
	if strings.ContainsFunc(w.text, unicode.IsControl) {
		in.leave(w, fmt.Sprintf("%q", w.text))
		return
	}
	name, text := filepath.Join(dir, fmt.Sprintf("keepalived-%d", w.line)), fmt.Sprintf(form, w.text)
	in.Programs = append(in.Programs, Program{name, fmt.Sprintf("#!/bin/sh\n# As line %d of keepalived.conf has it.\n%s\n", w.line, text)})
}

// leave names something of a keepalived.conf that has no place here.
func (in *Imported) leave(w token, what string) {
	in.Left = append(in.Left, fmt.Sprintf("line %d: %s", w.line, what))
}

// runAs leaves out the programs that were added since there were so many, if a user is named for
// them: here they would have the rights of the node.
func (in *Imported) runAs(user token, since int) {
	if user.text != "" && user.text != "root" {
		in.leave(user, "programs that run as "+user.text+" are not written")
		in.Programs = in.Programs[:since]
	}
}

// ownWords are the words of a vrrp_instance that say nothing here, or are read.
var ownWords = regexp.MustCompile(`^(state|interface|priority|version|accept|debug|authentication|advert_int|strict_mode|dont_track_primary|` +
	`(no)?preempt.*|virtual_(router_id|ipaddress.*)|(mcast|unicast|garp|use_vmac|vmac|linkbeat).*|notify(_master|_backup|_fault|_stop)?)$`)

// strange tells whether a word that begins a line in these blocks is to be named.
func strange(blocks []string, word string) bool {
	switch {
	case word == "include":
		return true
	case len(blocks) == 0:
		return word != "global_defs" && word != "vrrp_script" && word != "vrrp_instance"
	}
	return len(blocks) == 1 && blocks[0] == "vrrp_instance" && !ownWords.MatchString(word)
}

// notifies are the commands of a vrrp_instance, and how they are called here. What they return means
// nothing to keepalived. The last argument of notify is a priority: all gateways have the default.
var notifies = map[string]string{
	"notify_master": `[ "$1" != taken ] || %s || :`,
	"notify_backup": `[ "$1" != release ] || %s || :`,
	"notify_fault":  `[ "$5" != fault ] || %s || :`,
	"notify_stop":   `[ "$5" != stop ] || %s || :`,
	"notify": `case $1,$5 in taken,) state=MASTER ;; *,fault) state=FAULT ;; *,stop) state=STOP ;; release,*) state=BACKUP ;; *) exit 0 ;; esac
%s WHO $state 100 || :`,
}

// notified returns the first arguments of notify in a block that begins so, for a form of a shell's line.
func notified(head []token) string {
	kind, name := "INSTANCE", ""
	if len(head) > 1 {
		if name = head[1].text; head[0].text == "vrrp_sync_group" {
			kind = "GROUP"
		}
	}
	return kind + " '" + strings.NewReplacer("'", `'\''`, "%", "%%").Replace(ashlar.Printable(name)) + "'"
}

// keepalived reads the addresses of every vrrp_instance.
func (in *Imported) keepalived(text string) error {
	type found struct {
		line      int
		addr, dev string
	}
	var blocks []string // that are open
	var all []found     // of the present vrrp_instance
	device := ""
	var scriptUser, user token // of all programs, and of those of the present vrrp_script
	block, notify := 0, 0      // how many programs there were before it, and before the last notify
	words := tokens(text)
	var line, head []token // the present one, as far as it was read, and the first of the outermost block
	for i, w := range words {
		if w.first && w.text != "{" { // which may stand on a line of its own
			line = nil
		}
		inside := len(blocks) > 0 && strings.HasPrefix(blocks[len(blocks)-1], "virtual_ipaddress")
		switch {
		case w.text == "{":
			name := ""
			if len(line) > 0 {
				name = line[0].text
			}
			if len(blocks) == 0 {
				block, user, head = len(in.Programs), token{}, line
			}
			blocks, line = append(blocks, name), nil
			continue
		case w.text == "}":
			if len(blocks) == 0 {
				return badLine(w.line, errors.New("} without {"))
			}
			if blocks = blocks[:len(blocks)-1]; len(blocks) == 0 {
				for _, f := range all {
					if f.dev == "" {
						f.dev = device
					}
					if err := in.add(f.line, f.addr, f.dev); err != nil {
						return err
					}
				}
				all, device = nil, ""
				in.runAs(user, block)
			}
			line = nil
			continue
		case inside && len(line) == 0:
			all = append(all, found{line: w.line, addr: w.text})
		case inside && line[len(line)-1].text == "dev":
			all[len(all)-1].dev = w.text
		case len(line) == 1 && line[0].text == "interface":
			device = w.text
		case len(line) == 1 && notifies[line[0].text] != "" && len(blocks) == 1:
			notify = len(in.Programs)
			in.program(w, hooksDir, strings.Replace(notifies[line[0].text], "WHO", notified(head), 1))
		case len(line) == 2 && notifies[line[0].text] != "" && len(blocks) == 1:
			in.runAs(w, notify)
		case len(line) == 1 && line[0].text == "script_user":
			scriptUser = w
		case len(line) == 0 && w.text == "smtp_alert":
			in.leave(w, "smtp_alert: `ashlar alert import` takes over mail")
		case len(line) == 0 && strange(blocks, w.text):
			in.leave(w, w.text)
		case i > 0 && len(blocks) == 1 && blocks[0] == "vrrp_script":
			switch words[i-1].text {
			case "script":
				in.program(w, checksDir, "exec %s")
			case "user":
				user = w
			case "weight":
				in.leave(w, "weight "+w.text+": a check that fails keeps addresses away")
			}
		}
		line = append(line, w)
	}
	if len(blocks) > 0 {
		return badLine(words[len(words)-1].line, errors.New("a { is not closed"))
	}
	in.runAs(scriptUser, 0)
	return nil
}
