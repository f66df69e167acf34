package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ExportDocuments is the name prefix of the documents export/VOLUME:/path. Each of them holds an
// [Export].
const ExportDocuments = "export/"

// Limits of NFS exports.
const (
	ExportsMax     = 1024 // exports in a cluster
	ExportRulesMax = 256  // rules of one export
)

// Export is a directory that the gateways serve over NFS.
type Export struct {
	// Volume is the name of the volume that contains the directory.
	Volume string `json:"volume"`
	// Path is the absolute path of the directory in the volume. Empty is the root.
	Path string `json:"path"`
	// Mount is the absolute path by which clients mount the export. The default is /VOLUME/PATH.
	Mount string `json:"mount"`
	// Rules determine which clients have access. An export needs at least one rule.
	Rules []ExportRule `json:"rules"`
	// Directory is maintained by the cluster, which changes Path when the directory of an inner export is
	// renamed. AddExports and ChangeExport ignore it.
	Directory ExportDirectory `json:"directory,omitzero"`
	// AnonymousRoot lets AddExports accept rules that squash users to user 0 or group 0. It is not
	// stored.
	AnonymousRoot bool `json:"-"`
}

// ExportRule gives a set of clients access to an export. If several rules match a client, the rule
// with the narrowest address range applies.
type ExportRule struct {
	// To selects the clients. It is AllAddresses, an IP address, or a network such as 10.0.0.0/8.
	To string `json:"to"`
	// ReadOnly denies these clients write access.
	ReadOnly bool `json:"read_only"`
	// Squash selects the users that are mapped to UID and GID. The default is SquashRoot.
	Squash Squash `json:"squash"`
	// UID is the user to which squashed users are mapped, like anonuid in exports(5). Usually it is
	// ashlar.Nobody. Zero means root, which AddExports rejects unless Export.AnonymousRoot is set.
	UID uint32 `json:"uid"`
	// GID is the group to which squashed users are mapped, like anongid. The rules for UID apply.
	GID uint32 `json:"gid"`
	// AnyPort accepts source ports above 1023. Any user of a client can then claim any identity.
	AnyPort bool `json:"any_port"`
	// Sec lists the security flavors in order of preference, as in exports(5): "krb5p:krb5i".
	// Empty is SecSys.
	Sec string `json:"sec,omitempty"`
	// Xprtsec lists the accepted transport security modes in the same way. Empty accepts all.
	Xprtsec string `json:"xprtsec,omitempty"`
	// ManageGIDs replaces the supplementary groups that a client sends by the user's groups on the
	// gateway's machine, like manage-gids in nfs.conf(5).
	ManageGIDs bool `json:"manage_gids,omitempty"`
	// Ino32 shows these clients only inode numbers that fit into 32 bits. Two files can then show
	// the same number.
	Ino32 bool `json:"ino32,omitempty"`
}

// Squash selects the users that a gateway maps to the anonymous user.
type Squash string

// The values of Squash.
const (
	SquashRoot Squash = "root" // root_squash
	SquashAll  Squash = "all"  // all_squash
	SquashNone Squash = "none" // no_root_squash
)

// Source returns the exported directory as VOLUME:/path.
func (e *Export) Source() string { return e.Volume + ":" + e.Path }

// Contains reports whether inner is a directory below e.
func (e *Export) Contains(inner *Export) bool {
	return e.Volume == inner.Volume && e.Path != inner.Path && strings.HasPrefix(inner.Path, strings.TrimSuffix(e.Path, "/")+"/")
}

// Rule returns the rule that applies to a client, or nil if the client has no access.
func (e *Export) Rule(from netip.Addr) *ExportRule {
	var best *ExportRule
	for i := range e.Rules {
		if r := &e.Rules[i]; addressMatches(r.To, from) && (best == nil || narrowness(r.To) > narrowness(best.To)) {
			best = r
		}
	}
	return best
}

// narrowness ranks the rules of one address family. A higher rank matches fewer addresses.
func narrowness(to string) int {
	if _, err := netip.ParseAddr(to); err == nil {
		return 129
	}
	p, err := netip.ParsePrefix(to)
	if err != nil {
		return -1
	}
	return p.Bits()
}

// Check validates an export and normalizes it.
func (e *Export) Check() error {
	fail := func(kind ashlar.Kind, why string) error {
		return ashlar.E("export", kind, e.Source(), errors.New(why))
	}
	e.Path = rooted(e.Path)
	e.Mount = rooted(cmp.Or(e.Mount, "/"+e.Volume+e.Path))
	switch {
	case e.Volume == "":
		return fail(ashlar.Invalid, "the export names no volume; specify the volume that contains the exported directory")
	case len(ExportDocuments)+len(e.Source()) > wire.DocumentNameMax || len(e.Mount) > wire.DocumentNameMax:
		return fail(ashlar.NameTooLong, fmt.Sprintf("an export path can have at most %d bytes", wire.DocumentNameMax-len(ExportDocuments)))
	case len(e.Rules) == 0 || len(e.Rules) > ExportRulesMax:
		return fail(ashlar.Invalid, fmt.Sprintf("the export has %d rules, but it must have between 1 and %d", len(e.Rules), ExportRulesMax))
	}
	seen := map[string]bool{}
	for i := range e.Rules {
		r := &e.Rules[i]
		to, err := ParseAddressRule(r.To)
		if err != nil {
			return err
		}
		if p, err := netip.ParsePrefix(to); err == nil {
			to = p.Masked().String()
		}
		r.To = to
		if r.Squash = cmp.Or(r.Squash, SquashRoot); r.Squash != SquashRoot && r.Squash != SquashAll && r.Squash != SquashNone {
			return fail(ashlar.Invalid, fmt.Sprintf("invalid squash mode %q: expected root, all or none", r.Squash))
		}
		if err := r.SetSecurity(r.Sec, r.Xprtsec); err != nil {
			return fail(ashlar.Invalid, err.Error())
		}
		if seen[r.To] {
			return fail(ashlar.Exist, "the export has more than one rule for "+r.To)
		}
		seen[r.To] = true
	}
	return nil
}

// checkAnonymous refuses a rule whose unset UID or GID would give clients the rights of root.
func (e *Export) checkAnonymous() error {
	for _, r := range e.Rules {
		if !e.AnonymousRoot && r.Squash != SquashNone && (r.UID == 0 || r.GID == 0) {
			return ashlar.E("export", ashlar.Invalid, e.Source(),
				fmt.Errorf("the rule for %s squashes users to root; set its UID and GID to ashlar.Nobody, or set AnonymousRoot", r.To))
		}
	}
	return nil
}

// rooted returns a path in its clean, absolute form.
func rooted(p string) string { return path.Join("/", p) }

// ReadExports lists the exports, sorted by [Export.Source]. It also returns the revision from which
// to watch [ExportDocuments].
func ReadExports(ctx context.Context, docs ashlar.DocumentReader) ([]Export, uint64, error) {
	list, revision, err := docs.Documents(ctx, ExportDocuments)
	if err != nil {
		return nil, 0, err
	}
	out := make([]Export, len(list))
	for i, d := range list {
		if err := decodeExport(d, &out[i]); err != nil {
			return nil, 0, err
		}
	}
	return out, revision, nil
}

// AddExports exports directories over NFS. It adds either all exports or none. If a directory is
// already exported, AddExports adds the new rules and replaces existing rules for the same clients.
// The export keeps its Mount path unless you specify another.
//
// AddExports only stores the configuration. It does not check that the directories exist, and a
// gateway skips an export whose directory is missing. The cluster needs a node with the gateway
// role. Gateways start serving an export shortly after the call returns.
func AddExports(ctx context.Context, docs ashlar.DocumentStore, add ...Export) error {
	for _, e := range add {
		if err := e.checkAnonymous(); err != nil {
			return err
		}
	}
	return changeExports(ctx, docs, func(all map[string]*Export) error {
		for _, e := range add {
			e.Path = rooted(e.Path)
			old := all[e.Source()]
			if e.Directory = (ExportDirectory{}); old != nil {
				e.Mount, e.Directory = cmp.Or(e.Mount, old.Mount), old.Directory
				kept := slices.DeleteFunc(slices.Clone(old.Rules), func(o ExportRule) bool {
					return slices.ContainsFunc(e.Rules, func(r ExportRule) bool { return sameRule(r.To, o.To) })
				})
				e.Rules = append(kept, e.Rules...)
			}
			if err := e.Check(); err != nil {
				return err
			}
			all[e.Source()] = &e
			if err := e.checkMountIsFree(all); err != nil {
				return err
			}
		}
		if len(all) > ExportsMax {
			return ashlar.E("export", ashlar.TooBig, "", fmt.Errorf("the cluster can export at most %d directories", ExportsMax))
		}
		return nil
	})
}

func (e *Export) checkMountIsFree(all map[string]*Export) error {
	for _, o := range all {
		if o.Mount == e.Mount && o != e {
			return ashlar.E("export", ashlar.Exist, e.Source(), fmt.Errorf("export %s already uses the mount path %s", o.Source(), o.Mount))
		}
	}
	return nil
}

// ChangeExport edits the rules or the mount path of an export by compare-and-swap, so it may call change
// more than once. It fails with [ashlar.NotExist] if the directory is not exported.
func ChangeExport(ctx context.Context, docs ashlar.DocumentStore, volume, path string, change func(*Export) error) error {
	source := volume + ":" + rooted(path)
	return changeExports(ctx, docs, func(all map[string]*Export) error {
		e := all[source]
		if e == nil {
			return cmderr.Hintf(ashlar.E("export", ashlar.NotExist, source, nil), "run `ashlar export list` to see the exports")
		}
		directory := e.Directory
		if err := change(e); err != nil {
			return err
		}
		if e.Directory = directory; e.Source() != source {
			return ashlar.E("export", ashlar.Invalid, source, errors.New("the directory of an export cannot be changed"))
		}
		return cmp.Or(e.Check(), e.checkAnonymous(), e.checkMountIsFree(all))
	})
}

// RuleFor returns the rule whose To means exactly the given clients, or nil.
func (e *Export) RuleFor(to string) (found *ExportRule) {
	for i := range e.Rules {
		// An export can have rules for both ADDRESS and ADDRESS/32. Only the narrower one applies.
		if r := &e.Rules[i]; sameRule(r.To, to) && (found == nil || narrowness(r.To) > narrowness(found.To)) {
			found = r
		}
	}
	return found
}

// sameRule reports whether two values of ExportRule.To mean the same clients.
func sameRule(a, b string) bool {
	one := func(s string) string {
		s, _ = ParseAddressRule(s)
		if p, err := netip.ParsePrefix(s); err == nil && p.IsSingleIP() {
			return p.Addr().String()
		} else if err == nil {
			return p.Masked().String()
		}
		return s
	}
	return one(a) == one(b)
}

// RemoveExport removes an export's rules for the given clients, or all its rules if you specify no
// clients. Removing the last rule removes the export. RemoveExport fails with [ashlar.NotExist] if
// the export or a rule does not exist.
func RemoveExport(ctx context.Context, docs ashlar.DocumentStore, volume, path string, to ...string) error {
	return changeExports(ctx, docs, func(all map[string]*Export) error {
		key := volume + ":" + rooted(path)
		e := all[key]
		if e == nil {
			return ashlar.E("export", ashlar.NotExist, key, nil)
		}
		for _, t := range to {
			n := len(e.Rules)
			// Of the rules for ADDRESS and ADDRESS/32, only the named one is removed.
			exact := slices.ContainsFunc(e.Rules, func(r ExportRule) bool { return r.To == t })
			e.Rules = slices.DeleteFunc(e.Rules, func(r ExportRule) bool { return r.To == t || !exact && sameRule(r.To, t) })
			if len(e.Rules) == n {
				return ashlar.E("export", ashlar.NotExist, key, errors.New("the export has no rule for "+t))
			}
		}
		if len(to) == 0 || len(e.Rules) == 0 {
			delete(all, key)
		}
		return nil
	})
}

// changeExports lets edit change the exports, which are keyed by Source, and stores the result. It
// calls edit again after a concurrent change.
func changeExports(ctx context.Context, docs ashlar.DocumentStore, edit func(map[string]*Export) error) error {
	for range state.ChangeTries {
		list, _, err := docs.Documents(ctx, ExportDocuments)
		if err != nil {
			return err
		}
		all, was := map[string]*Export{}, map[string]ashlar.Document{}
		for _, d := range list {
			e := new(Export)
			if err := decodeExport(d, e); err != nil {
				return err
			}
			all[e.Source()], was[e.Source()] = e, d
		}
		if err := edit(all); err != nil {
			return err
		}
		var put []ashlar.Document
		for key, e := range all {
			value, err := encodeExport(*e)
			if err != nil {
				return err
			}
			if d := was[key]; string(d.Value) != string(value) {
				put = append(put, ashlar.Document{Name: ExportDocuments + key, Version: d.Version, Value: value})
			}
		}
		for key, d := range was {
			if all[key] == nil {
				put = append(put, ashlar.Document{Name: d.Name, Version: d.Version})
			}
		}
		if len(put) == 0 {
			return nil
		}
		if len(put) > wire.DocumentsMax {
			return ashlar.E("export", ashlar.TooBig, "", fmt.Errorf("cannot change %d exports in one request; the limit is %d", len(put), wire.DocumentsMax))
		}
		if err = docs.PutDocuments(ctx, put...); !state.Raced(err) {
			return err
		}
	}
	return ashlar.E("export", ashlar.Busy, "", errors.New("other clients keep modifying the exports; try again"))
}
