package tgtadm

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
)

// keep leaves only the targets that match.
func (f *Config) keep(match func(*admin.Target) bool) {
	f.targets = slices.DeleteFunc(f.targets, func(t confTarget) bool { return !match(&t.Target) })
}

// pretend prints the commands of tgtadm that would make the targets. They are for
// reading: secrets are left out.
func (f *Config) pretend(w io.Writer) {
	for i, t := range f.targets {
		id := t.ID
		if id == 0 {
			id = uint32(i + 1)
		}
		say := func(format string, a ...any) {
			fmt.Fprintf(w, "tgtadm -C 0 --lld iscsi "+format+"\n", a...)
		}
		say("--op new --mode target --tid %d -T %s", id, t.Name)
		for _, k := range slices.Sorted(maps.Keys(t.Settings)) {
			say("--op update --mode target --tid %d --name %s --value %s", id, k, quoted(t.Settings[k]))
		}
		if r := t.Redirect; r != nil {
			host, port, reason := redirectOf(r)
			for _, v := range []keyValue{{"RedirectAddress", host}, {redirectPort, port}, {redirectReason, reason}} {
				say("--op update --mode target --tid %d --name %s --value %s", id, v.key, v.value)
			}
		}
		for _, l := range t.LUNs {
			if f.AsTgt {
				nameAsTgt(&l, t.hostID)
			}
			pretendUnit(say, id, &l)
		}
		if n := onlyHere(&t.Target); n > 0 {
			fmt.Fprintf(w, "# %d more options of this target have no tgtadm equivalent; set them with ashlar target\n", n)
		}
		for _, a := range t.Accounts {
			say("--mode account --op new --user=%s --password=%s", quoted(a), "-")
			say("--mode account --op bind --tid=%d --user=%s", id, quoted(a))
		}
		if t.Outgoing != "" {
			say("--mode account --op new --user=%s --password=%s", quoted(t.Outgoing), "-")
			say("--mode account --op bind --tid=%d --user=%s --outgoing", id, quoted(t.Outgoing))
		}
		for _, r := range t.ACL.Initiators {
			say("--op bind --mode target --tid %d -Q %s", id, r)
		}
		for _, r := range t.ACL.Addresses {
			say("--op bind --mode target --tid %d -I %s", id, r)
		}
		if t.Offline {
			say("--op update --mode target --tid=%d -n state -v offline", id)
		}
	}
}

// onlyHere counts the options that tgt has not.
func onlyHere(t *admin.Target) (n int) {
	if t.SessionsMax != 0 {
		n++
	}
	if t.Spread {
		n++
	}
	for i := range t.LUNs {
		l := &t.LUNs[i]
		n += len(l.ACL.Addresses) + len(l.ACL.Initiators)
		for _, u := range unitLimits {
			if *u.of(&l.Limits) != 0 {
				n++
			}
			if *u.of(&l.PerInitiator) != 0 {
				n++
			}
		}
	}
	return n
}

func pretendUnit(say func(string, ...any), id uint32, l *admin.LUN) {
	line := fmt.Sprintf("--op new --mode logicalunit --tid %d --lun %d", id, l.Number)
	if l.Source != "" {
		line += " -b " + quoted(l.Source)
	}
	if l.BlockSize != 0 {
		line += fmt.Sprintf(" --blocksize %d", l.BlockSize)
	}
	if f := l.Parameters[paramFlags]; f != "" {
		line += " --bsoflags " + f
	}
	say("%s", line)
	values := valuesOf(l)
	if writesThrough(l) {
		values = append(values, keyValue{"mode_page", noCache})
	}
	for _, v := range values {
		say("--op update --mode logicalunit --tid %d --lun %d --params %s=%s", id, l.Number, v.key, quoted(v.value))
	}
}

// noCache is the caching mode page of a unit without a write cache.
var noCache = fmt.Sprintf("%d:0:18%s", cachingPage, strings.Repeat(":0", 18))

// quoted writes a word so that a shell reads it back.
func quoted(s string) string {
	if s != "" && strings.Trim(s, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.:/@_-") == "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
