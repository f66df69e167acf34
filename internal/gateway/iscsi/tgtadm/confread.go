package tgtadm

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
)

// Config is what a targets.conf says, checked as far as it can be without a
// cluster.
type Config struct {
	targets   []confTarget
	accounts  map[string]confAccount
	discovery confTarget // its accounts only
	disks     []Disk     // of the host that it moves from
	// AsTgt has Apply give a disk that has no scsi_id the names that tgt gives it, which are
	// the same on every host. Otherwise it has names that no other disk has.
	AsTgt bool
	// Normalize, unless it is nil, edits each target before Apply compares it with the stored target.
	Normalize func(*admin.Target) error

	unknown error // lines that tgt ignores too

	warnings
	warned int // of them: what was found by reading
}

// Unknown returns an error for the ignored lines. An import refuses them: without its rules a target is open to all.
func (f *Config) Unknown() error { return f.unknown }

// Warnings are what is passed over, or means something else than people may think; each begins
// with its file and line. Apply may add to them.
func (f *Config) Warnings() []string { return f.warnings }

// confTarget is a target and the lines it comes from.
type confTarget struct {
	admin.Target
	at     string
	units  []confUnit
	closed bool   // to everybody, unless a rule says otherwise
	hostID uint32 // its number where tgt has this configuration alone

	droppedRange bool // an address range has host bits set
}

// confAccount is an account and its secret, nil if it is the one it has.
type confAccount struct {
	at     string
	secret []byte
}

// confUnit is a logical unit before it has its number.
type confUnit struct {
	admin.LUN
	at       string
	numbered bool
	disk     string // what is behind it on its host; "" if the cluster has it
	direct   bool   // it passes for that disk
}

// behind is what is behind a unit as the configuration names it.
func (u *confUnit) behind() string { return cmp.Or(u.disk, u.Source) }

// SecretLeftOut stands for a secret in what is dumped. Where it is read, the
// account keeps the secret that it has.
const SecretLeftOut = "PLEASE_CORRECT_THE_PASSWORD"

// nobody in the place of initiator-address lets nobody log in, where tgt lets everybody
// if there is no rule.
const nobody = "none"

// ReadConfig reads a targets.conf, from in if the file is "-". What is wrong in it
// is returned all at once, each with its file and line.
func ReadConfig(file string, in io.Reader) (*Config, error) { return readConfig(disk{in}, file) }

// ReadAlone is ReadConfig for a file of another machine. It reads nothing of this one.
func ReadAlone(file string, in io.Reader) (*Config, error) { return readConfig(alone{in}, file) }

func readConfig(f files, file string) (*Config, error) { return readHost(f, file, "") }

// readHost has images of a pool in the place of a host's disks, or refuses these without one.
func readHost(f files, file, pool string) (*Config, error) {
	entries, p := parseConf(f, file)
	r := &reader{pool: pool, conf: &Config{accounts: map[string]confAccount{}}, errs: p.errs, warnings: p.warnings,
		unknowns: p.skipped, places: map[string]string{}}
	r.global(entries)
	hide := p.secrets.redactor()
	for _, w := range r.warnings {
		at, what, _ := strings.Cut(w, ": ")
		r.conf.warnings = append(r.conf.warnings, at+": "+hide.Replace(what))
	}
	r.conf.warned, r.conf.unknown = len(r.warnings), redact(hide, r.unknowns)
	r.conf.numberAsTgt()
	return r.conf, redact(hide, r.errs)
}

// reader gives entries their meaning.
type reader struct {
	conf   *Config
	pool   string            // of images that take the place of disks, or ""
	places map[string]string // of targets, by name
	errs   []confError
	warnings
	unknowns []confError
}

func (r *reader) fail(at string, err error) {
	if err == nil {
		return
	}
	var ref refusal
	if errors.As(err, &ref) && ref.why != nil {
		err = ref.why
	}
	r.errs = append(r.errs, confError{at, err.Error()})
}

func (r *reader) failf(at, format string, a ...any) { r.fail(at, fmt.Errorf(format, a...)) }

// passedOver are global settings of tgtd, which is not here.
var passedOver = []string{"control-port", "ignore-errors"}

// globalOptions are those that stand outside of any block.
var globalOptions = append([]string{"default-driver", "driver", "incomingdiscoveryuser", "outgoingdiscoveryuser", "iSNS",
	"iSNSServerIP", "iSNSServerPort", "iSNSAccessControl"}, passedOver...)

func (r *reader) global(entries []*entry) {
	seen := map[string]bool{}
	for _, e := range entries {
		if seen[e.key] && slices.Contains(globalOptions[:2], e.key) {
			r.failf(e.at, "multiple '%s' definitions not allowed", e.name)
		}
		seen[e.key] = true
		switch {
		case e.block && e.key == "target":
			r.target(e)
		case e.block:
			r.unknown(e, "unknown block <%s>", []string{"target"})
		case e.key == "default-driver" || e.key == "driver":
			r.driver(e)
		case e.key == "incomingdiscoveryuser":
			r.account(&r.conf.discovery.Target, e, false)
		case e.key == "outgoingdiscoveryuser":
			r.account(&r.conf.discovery.Target, e, true)
		case e.key == "isns":
			if on, err := parseSwitch(e.value); on || err != nil {
				r.warnf(e.at, "iSNS is not supported: targets will not be registered with an iSNS server")
			}
		case e.key == "isnsaccesscontrol":
			if on, err := parseSwitch(e.value); on || err != nil {
				r.failf(e.at, "%s restricts access, and Ashlar does not use iSNS: give each target initiator-name lines, and remove this line", e.name)
			}
		case e.key == "isnsserverip" || e.key == "isnsserverport" || slices.Contains(passedOver, e.key):
		default:
			r.unknown(e, "unknown option %s outside a <target NAME> block", globalOptions)
		}
	}
}

// unknown warns of an option that is passed over, as tgt does without a word, and names the one
// that may be meant.
func (r *reader) unknown(e *entry, what string, there []string) {
	why, other := fmt.Sprintf(what, e.name), meant(e.key, there)
	r.warnf(e.at, "ignoring %s%s", why, other)
	r.unknowns = append(r.unknowns, confError{e.at, why + other})
}

// optionLenMax is the longest name that another may be meant by.
const optionLenMax = 40

// meant names the option that a word is almost.
func meant(word string, there []string) string {
	if len(word) > optionLenMax {
		return ""
	}
	if s := config.Nearest(word, there); s != "" {
		return "; did you mean " + s + "?"
	}
	return ""
}

func (r *reader) driver(e *entry) {
	if !strings.EqualFold(e.value, "iscsi") {
		r.failf(e.at, "unsupported driver %s: only iscsi is supported", e.value)
	}
}

// account notes an account with its secret and binds it.
func (r *reader) account(t *admin.Target, e *entry, outgoing bool) {
	f := strings.Fields(e.value)
	if len(f) < 2 {
		r.failf(e.at, "%s needs a user name and a secret", e.name)
		return
	}
	if len(f) > 2 {
		r.warnf(e.at, "%s takes only a user name and a secret; ignoring the rest of the line", e.name)
	}
	name, a := f[0], confAccount{at: e.at, secret: []byte(f[1])}
	if f[1] == SecretLeftOut {
		a.secret = nil
	}
	if old, ok := r.conf.accounts[name]; ok && string(old.secret) != string(a.secret) {
		r.failf(e.at, "account %s is defined with a different secret at %s", name, old.at)
	}
	r.conf.accounts[name] = a
	switch {
	case outgoing && t.Outgoing != "":
		r.failf(e.at, "only one outgoing account is allowed, and %s is already set", t.Outgoing)
	case outgoing:
		t.Outgoing = name
	case !slices.Contains(t.Accounts, name):
		t.Accounts = append(t.Accounts, name)
	}
}

func (r *reader) target(e *entry) {
	t := confTarget{at: e.at}
	name, err := admin.ParseKnownName(e.value)
	r.fail(e.at, err)
	if _, odd := admin.ParseISCSIName(e.value); odd != nil && err == nil {
		r.warnf(e.at, "%v; the name is accepted, but some initiators may reject it", odd)
	}
	t.Name = name
	if at := r.places[name]; at != "" && name != "" {
		r.failf(e.at, "target %s is already defined at %s", name, at)
	}
	r.places[name] = e.at
	var common []*entry // options of every unit
	for _, o := range e.entries {
		switch {
		case isStore(o):
		case r.targetOption(&t, o):
		case unitOptions[o.key] != nil:
			common = append(common, o)
		default:
			r.unknown(o, "unknown target option %s", targetOptions())
		}
	}
	for _, o := range storesOf(e.entries) {
		if len(t.units) == admin.LUNMax {
			r.failf(o.at, "too many logical units: the limit is %d per target", admin.LUNMax)
			break
		}
		r.unit(&t, o, common)
	}
	if len(t.ACL.Addresses) == 0 && !t.closed {
		t.ACL.Addresses = []string{admin.AllAddresses}
	}
	if t.droppedRange && len(t.ACL.Addresses) == 0 && len(t.ACL.Initiators) > 0 {
		r.warnf(e.at, "target %s has no valid address rule, so its named initiators can log in from any address, as in tgt: correct initiator-address", name)
	}
	r.number(&t)
	r.conf.targets = append(r.conf.targets, t)
}

func isStore(e *entry) bool { return e.key == "backing-store" || e.key == "direct-store" }

// storesOf returns what stands for a unit. What is named twice is one.
func storesOf(entries []*entry) (out []*entry) {
	named := map[string]int{}
	for _, e := range entries {
		if !isStore(e) {
			continue
		}
		if i, ok := named[e.value]; !ok {
			named[e.value] = len(out)
			out = append(out, e)
		} else if e.block {
			out[i] = e
		}
	}
	return out
}

// targetOption takes an option of a target; false says that it is none.
func (r *reader) targetOption(t *confTarget, o *entry) bool {
	switch o.key {
	case "driver":
		r.driver(o)
	case "controller_tid", "tid":
		n, err := strconv.ParseUint(o.value, 0, 31)
		if err != nil || n == 0 {
			r.failf(o.at, "%s must be a positive number, not %q", o.name, o.value)
		}
		t.ID = uint32(n)
	case "incominguser":
		r.account(&t.Target, o, false)
	case "outgoinguser":
		r.account(&t.Target, o, true)
	case "initiator-address":
		r.addresses(t, o)
	case "initiator-name":
		r.rule(&t.ACL.Initiators, o, admin.ParseInitiatorName)
	case "sessions-max":
		n, err := strconv.ParseUint(o.value, 0, 16)
		if err != nil || n > admin.TargetSessionsMax {
			r.failf(o.at, "sessions-max must be a number up to %d, not %q", admin.TargetSessionsMax, o.value)
		}
		t.SessionsMax = uint32(n)
	case "spread":
		on, err := parseSwitch(o.value)
		r.fail(o.at, named("spread", err))
		t.Spread = on
	default:
		if !slices.ContainsFunc(targetValues(), func(name string) bool { return strings.EqualFold(name, o.key) }) {
			return false
		}
		r.fail(o.at, setTarget(&t.Target, o.key, o.value))
	}
	return true
}

// targetValues are the options that setTarget takes.
func targetValues() []string {
	names := []string{"state", "RedirectAddress", "RedirectPort", "RedirectReason", "RedirectCallback"}
	for _, s := range settings {
		names = append(names, s.name)
	}
	return names
}

// targetOptions are those that may stand in a target.
func targetOptions() []string {
	return append(slices.Concat(targetValues(), slices.Sorted(maps.Keys(unitOptions))), "driver", "controller_tid", "incominguser",
		"outgoinguser", "initiator-address", "initiator-name", "sessions-max", "spread", "backing-store", "direct-store")
}

// addresses takes who may log in by address. A range with bits of a host in it lets in nobody,
// as tgt compares it: there is no rule for it, and the target is closed if there is no other.
func (r *reader) addresses(t *confTarget, o *entry) {
	r.rule(&t.ACL.Addresses, o, func(s string) (string, error) {
		rule, err := admin.ParseAddressRule(s)
		if s == nobody {
			t.closed = true
			return "", nil
		}
		if p, perr := netip.ParsePrefix(rule); perr == nil && p != p.Masked() {
			t.closed, t.droppedRange = true, true
			r.warnf(o.at, "%s has host bits set, so it matches no initiator, as in tgt: write %v for the network, or %v for the host", s, p.Masked(), p.Addr())
			return "", nil
		}
		return rule, err
	})
}

// rule adds what stands on a line, which may be several. What parses to nothing is no rule.
func (r *reader) rule(to *[]string, o *entry, parse func(string) (string, error)) {
	for s := range strings.FieldsSeq(strings.ReplaceAll(o.value, ",", " ")) {
		rule, err := parse(s)
		if len(*to) == admin.ACLRulesMax {
			r.failf(o.at, "too many access rules: the limit is %d", admin.ACLRulesMax)
			return
		}
		r.fail(o.at, err)
		if err == nil && rule != "" && !slices.Contains(*to, rule) {
			*to = append(*to, rule)
		}
	}
}

// noMedium begins what stands for a unit without a medium.
const noMedium = "NONE:"

func (r *reader) unit(t *confTarget, e *entry, common []*entry) {
	u := confUnit{at: e.at}
	u.Source = e.value
	if strings.HasPrefix(e.value, "/") {
		if r.pool == "" {
			r.failf(e.at, "source %q is a local path, which other gateways cannot reach: to copy it and the other disks in this file into images, run `ashlar target import` in a terminal on the machine that has them", e.value)
			return
		}
		u.disk, u.direct = e.value, e.key == "direct-store"
	}
	if strings.HasPrefix(e.value, noMedium) {
		u.Source, u.Removable = "", true
	}
	for _, o := range append(slices.Clone(common), e.entries...) { // its own come last and win
		set := unitOptions[o.key]
		if set == nil {
			r.unknown(o, "unknown logical unit option %s", slices.Sorted(maps.Keys(unitOptions)))
			continue
		}
		r.fail(o.at, set(&u, o.value))
	}
	if u.disk == "" {
		r.fail(u.at, u.Check())
	}
	t.units = append(t.units, u)
}

// number gives units their numbers as tgt does: those that are said, and to the
// others, in the order of what is behind them, the lowest that are left.
func (r *reader) number(t *confTarget) {
	taken := map[uint8]string{}
	for _, u := range t.units {
		if u.numbered {
			if at := taken[u.Number]; at != "" {
				r.failf(u.at, "LUN %d is already defined at %s", u.Number, at)
			}
			taken[u.Number] = u.at
		}
	}
	slices.SortStableFunc(t.units, func(a, b confUnit) int {
		if a.direct != b.direct {
			return map[bool]int{true: 1, false: -1}[a.direct]
		}
		return strings.Compare(a.behind(), b.behind())
	})
	next := 1
	for i := range t.units {
		u := &t.units[i]
		if !u.numbered {
			for taken[uint8(next)] != "" && next < admin.LUNMax {
				next++
			}
			if taken[uint8(next)] != "" {
				r.failf(u.at, "too many logical units: the limit is %d per target", admin.LUNMax)
				return
			}
			u.Number = uint8(next)
			taken[u.Number] = u.at
		}
		if u.disk != "" {
			r.image(t, u)
			r.fail(u.at, u.Check())
		}
		if t.LUN(u.Number) == nil {
			_ = t.AddLUN(u.LUN) // its number is free
		}
	}
}
