package address

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/ashlarfs/ashlar"
)

// keepalived is a keepalived.conf that is being imported.
type keepalived struct {
	*Imported
	user       string                // of programs that name none
	parameters map[string]bool       // that it defines, by name
	first      map[string]netip.Addr // of the addresses of each vrrp_instance
	tracks     map[string]*statement // the line of a track_script, by the name of its vrrp_script
}

var (
	// ownWords are the words of a vrrp_instance or vrrp_sync_group that say nothing here, or are read.
	ownWords = regexp.MustCompile(`^(state|interface|priority|version|accept|debug|authentication|advert_int|strict_mode|dont_track_primary|group|` +
		`track_script|(no)?preempt|virtual_(router_id|ipaddress.*)|(mcast|unicast|garp|use_vmac|vmac|linkbeat).*|notify(_master|_backup|_fault|_stop)?)$`)
	definitionRE = regexp.MustCompile(`^\$(\w+)=`)
	parameterRE  = regexp.MustCompile(`\$\{?(\w+)`)
)

// keepalived reads the addresses of every vrrp_instance, and the programs that go with them.
func (in *Imported) keepalived(words []token) error {
	all, err := statements(words)
	if err != nil {
		return err
	}
	k := keepalived{
		Imported: in, user: after("script_user", within(all, "global_defs")...).text,
		parameters: map[string]bool{"_PWD": true, "_INSTANCE": true}, first: map[string]netip.Addr{}, tracks: map[string]*statement{},
	}
	for _, w := range words {
		switch m := definitionRE.FindStringSubmatch(w.text); {
		case w.text == `\`:
			return badLine(w.line, errors.New("multi-line keepalived parameters are not supported: replace each use of the parameter with its text"))
		case m != nil:
			k.parameters[m[1]] = true
		case includes(w):
			k.leave(w.line, "%s is not followed: import the included files separately", w.text)
		case conditional(w):
			k.leave(w.line, "%s: conditional lines, which apply to some machines only, are not imported", w.text)
		}
	}
	for _, s := range named(all, "vrrp_instance") {
		if err := k.addresses(s); err != nil {
			return err
		}
	}
	for _, s := range all {
		switch s.word(0) {
		case "vrrp_instance":
			k.block(s, "INSTANCE", k.first[s.word(1)])
		case "vrrp_sync_group":
			k.group(s)
		case "global_defs":
			k.globalScripts(s)
		case "vrrp_script":
		default:
			k.strange(s)
		}
	}
	k.checks(all)
	return nil
}

// globalScripts names the scripts and notification pipes of global_defs, which are not imported.
func (k *keepalived) globalScripts(defs *statement) {
	for _, s := range defs.block {
		if strings.HasSuffix(s.word(0), "_script") || strings.HasSuffix(s.word(0), "notify_fifo") {
			k.strange(s)
		}
	}
}

// strange names a statement that is not read, unless it was named.
func (k *keepalived) strange(s *statement) {
	switch w := s.words[0]; {
	case w.text == "smtp_alert":
		k.leave(w.line, "smtp_alert: run `ashlar alert import` to import the mail settings")
	case !includes(w) && !conditional(w):
		k.leave(w.line, "%s", w.text)
	}
}

// addresses adds those of a vrrp_instance.
func (k *keepalived) addresses(instance *statement) error {
	if all := named(instance.block, "no_accept"); len(all) > 0 {
		return badLine(all[0].line(), errors.New("no_accept blocks traffic to these addresses, but gateways would serve clients on them: remove the line if that is acceptable"))
	}
	device := after("interface", named(instance.block, "interface")...).text
	noPreempt := named(instance.block, "nopreempt")
	if len(noPreempt) > 0 {
		k.Notes = append(k.Notes, fmt.Sprintf("line %d: nopreempt turns off failback for the addresses of this instance", noPreempt[0].line()))
	}
	for _, s := range within(instance.block, "virtual_ipaddress", "virtual_ipaddress_excluded") {
		if includes(s.words[0]) || conditional(s.words[0]) {
			continue
		}
		if a, err := ParseAddr(s.word(0)); err == nil && a.IsLinkLocalUnicast() { // VRRP wants the first of IPv6 to be one
			k.leave(s.line(), "%s: a link-local address cannot be a floating address", a)
			continue
		}
		addr, err := k.add(s.line(), s.word(0), cmp.Or(after("dev", s).text, device), len(noPreempt) > 0)
		if err != nil {
			return err
		}
		k.first[instance.word(1)] = cmp.Or(k.first[instance.word(1)], addr)
	}
	return nil
}

// group reads a vrrp_sync_group.
func (k *keepalived) group(s *statement) {
	k.leave(s.line(), "vrrp_sync_group: addresses are not grouped, so each one fails over separately")
	var first netip.Addr
	for _, members := range append(within(s.block, "group"), s.block...) { // old files have no block for them
		for _, name := range members.texts() {
			first = cmp.Or(first, k.first[name])
		}
	}
	k.block(s, "GROUP", first)
}

// notifies are the commands of a vrrp_instance, and when they are called here.
var notifies = map[string]string{
	"notify_master": `[ "$1" = taken ] || exit 0`,
	"notify_backup": `[ "$1" = release ] || exit 0`,
	"notify_fault":  `[ "$5" = fault ] || exit 0`,
	"notify_stop":   `[ "$5" = stop ] || exit 0`,
	"notify":        `case $1,$5 in taken,) state=MASTER ;; *,fault) state=FAULT ;; *,stop) state=STOP ;; release,*) state=BACKUP ;; *) exit 0 ;; esac`,
}

// block reads what a vrrp_instance or vrrp_sync_group has besides addresses. Its programs are told of its first
// address only: they count on one machine being the master, and here the others may be elsewhere.
func (k *keepalived) block(outer *statement, kind string, first netip.Addr) {
	for _, s := range within(outer.block, "track_script") {
		k.tracks[s.word(0)] = s
	}
	for _, s := range outer.block {
		when := notifies[s.word(0)]
		switch {
		case !ownWords.MatchString(s.word(0)):
			k.strange(s)
		case when == "" || len(s.words) < 2:
		case !first.IsValid():
			k.leave(s.line(), "%s is skipped: its instance or group has no imported address", s.word(0))
		case k.runs(s.words[1], s.word(2)):
			command := shell(s.word(1))
			if s.word(0) == "notify" { // the last argument is a priority: all gateways have the default
				command = fmt.Sprintf("%s sh %s %s $state 100", shell(s.word(1)+` "$@"`), kind, quoted(ashlar.Printable(outer.word(1))))
			}
			k.Notes = append(k.Notes, fmt.Sprintf("line %d: %s becomes a hook with a time limit of %v, which keepalived does not have: start longer work in the background",
				s.line(), s.word(0), programMax))
			// What it returns means nothing to keepalived.
			k.program(s.line(), hooksDir, fmt.Sprintf("[ \"${2%%/*}\" = %s ] || exit 0\n%s\n%s || :", first, when, command))
		}
	}
}

// checks reads each vrrp_script. keepalived runs only those that are tracked.
func (k *keepalived) checks(all []*statement) {
	known := map[string]bool{}
	for _, s := range named(all, "vrrp_script") {
		known[s.word(1)] = true
		track, command := k.tracks[s.word(1)], after("script", named(s.block, "script")...)
		if track == nil {
			k.leave(s.line(), "vrrp_script %s is skipped: no track_script in this file uses it", s.word(1))
		}
		if track == nil || command.text == "" || !k.runs(command, after("user", s.block...).text) {
			continue
		}
		how, weights := "exec ", s.block
		if after("weight", track).text != "" {
			weights = []*statement{track}
		}
		if slices.ContainsFunc(weights, func(s *statement) bool { return slices.Contains(s.texts(), "reverse") }) {
			how = "! "
		}
		if w := after("weight", weights...); w.text != "" && w.text != "0" {
			k.leave(w.line, "weight %s is ignored: a gateway that fails this check holds no address, even if the check fails on all gateways", w.text)
		}
		k.program(command.line, checksDir, k.timing(s)+how+shell(command.text))
	}
	for _, outer := range named(all, "vrrp_instance", "vrrp_sync_group") {
		for _, s := range within(outer.block, "track_script") {
			if !known[s.word(0)] {
				k.strange(s)
			}
		}
	}
}

// timing returns the line that gives a health check the timing of a vrrp_script, or "" if the
// script sets none.
func (k *keepalived) timing(script *statement) string {
	var settings []string
	timing := programTiming
	for _, name := range []string{"interval", "timeout", "fall", "rise"} {
		value := after(name, script.block...)
		if name == "timeout" && value.text == "" && timing.interval > timing.timeout {
			value = after("interval", script.block...) // keepalived's default
		}
		setting := name + "=" + value.text
		if name == "interval" || name == "timeout" {
			setting += "s"
		}
		if value.text == "" {
			continue
		}
		if err := timing.set(setting); err != nil {
			k.leave(value.line, "%s is ignored: %v", name, err)
			continue
		}
		settings = append(settings, setting)
	}
	if len(settings) == 0 {
		return ""
	}
	text := strings.Join(settings, " ")
	k.Notes = append(k.Notes, fmt.Sprintf("line %d: the health check for vrrp_script %s has %s", script.line(), script.word(1), text))
	return timingPrefix + " " + text + "\n"
}

// runs tells whether a command can be a program here, and otherwise names it. One of another user than
// root would have the rights of the node.
func (k *keepalived) runs(command token, user string) bool {
	switch user = cmp.Or(user, k.user, "root"); {
	case user != "root":
		k.leave(command.line, "the script is not imported because it runs as user %s, and here it would run as the node's user", user)
	case strings.ContainsFunc(strings.ReplaceAll(command.text, "\t", " "), unicode.IsControl):
		k.leave(command.line, "%q", command.text)
	case slices.ContainsFunc(parameterRE.FindAllStringSubmatch(command.text, -1), func(m []string) bool { return k.parameters[m[1]] }):
		k.leave(command.line, "the script is not imported because it uses a keepalived parameter ($NAME)")
	default:
		return true
	}
	return false
}

func (k *keepalived) program(line int, dir, text string) {
	name := filepath.Join(dir, fmt.Sprintf("keepalived-%d", line))
	k.Programs = append(k.Programs, Program{name, fmt.Sprintf("#!/bin/sh\n# Imported from line %d of keepalived.conf.\n%s\n", line, text)})
}

// shell has a command run by a shell of its own: it may be a list, or no command at all. Many were written
// where sh is bash.
func shell(command string) string {
	if strings.Contains(command, "[[") || strings.Contains(command, "/dev/tcp/") {
		return "bash -c " + quoted(command)
	}
	return "sh -c " + quoted(command)
}

func quoted(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
