package audit

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// family is the documents whose names begin alike (docs/internals/protocol/documents.md).
type family struct {
	prefix string
	kind   string   // "" if they are no configuration
	label  string   // begins the subject; the rest of the name follows
	quiet  []string // fields that say nothing to people
	long   []string // fields whose changes are shown without their values
	secret bool     // no value is shown
	// shared: what nodes write to them by themselves is no change of configuration.
	shared bool
}

// families has all documents that Ashlar writes. Of others only the names are logged.
var families = []family{
	{prefix: "account/", kind: wire.EventAccount, secret: true},
	{prefix: addressPrefix, kind: wire.EventAddress, quiet: []string{"group", "moving"}, shared: true},
	{prefix: addressNodePrefix},
	{prefix: "alert/", kind: wire.EventAlert, secret: true},
	{prefix: "alert-ca/"},
	{prefix: "alerted/"},
	{prefix: backupPrefix, kind: wire.EventBackup, quiet: []string{"name", "id", "created", "requests", "removing", "image_uuid"}, long: []string{"authorities", "sealed"}},
	{prefix: "backup-history/"},
	{prefix: "backup-member-history/"},
	{prefix: "backup-member-state/"},
	{prefix: "backup-policy/", kind: wire.EventBackup, label: "policy of ", quiet: []string{"job_id"}},
	{prefix: "backup-restore/"},
	{prefix: backupStatePrefix},
	{prefix: "bucket/", kind: wire.EventBucket, quiet: []string{"policy_by_owner"}, long: []string{"policy", "cors", "lifecycle"}},
	{prefix: "bucket-copy/"},
	{prefix: "bucket-restore/"},
	{prefix: "clients/"},
	{prefix: "clients-more/"},
	{prefix: loginPrefix, kind: wire.EventConsole},
	{prefix: "console/", kind: wire.EventConsole, secret: true},
	{prefix: "drives/"},
	{prefix: wire.EncryptionDocument, kind: wire.EventTrust, label: "encryption at rest"},
	{prefix: "export/", kind: wire.EventExport},
	{prefix: "export-keytab", kind: wire.EventExport, label: "keytab", secret: true},
	{prefix: "export-principal/", kind: wire.EventExport, label: "principal ", quiet: []string{"name"}},
	{prefix: wire.PublishedDirectoryDocuments, kind: wire.EventExport, label: "published directory ", secret: true},
	{prefix: gatewayPrefix, kind: wire.EventGateway, shared: true},
	{prefix: "gateway-ports"},
	{prefix: imagePrefix, kind: wire.EventImage, quiet: []string{"format", "pool", "name", "uuid", "created", "inode", "snapshots"}, shared: true},
	{prefix: wire.ImageTargetDocuments, kind: wire.EventTarget, label: "published image ", quiet: []string{"uuid", "sealed"}},
	{prefix: iscsiSettings, kind: wire.EventTarget, label: "discovery", quiet: []string{"changes"}},
	{prefix: "load/"},
	{prefix: "lun/"},
	{prefix: "lun-file/"},
	{prefix: ownerPrefix, kind: wire.EventImage, shared: true},
	{prefix: "portal/", kind: wire.EventTarget, label: "portal ", quiet: []string{"addr", "made"}},
	{prefix: "predecessor/", kind: wire.EventTrust, label: "predecessor ", secret: true},
	{prefix: "revoked-key/"},
	{prefix: "s3gateway/"},
	{prefix: s3KeyPrefix, kind: wire.EventKey, quiet: []string{"name", "sealed", "bucket_ids", "created", "created_by"}},
	{prefix: "s3lifecycle"},
	{prefix: wire.ProxiesDocument, kind: wire.EventBucket, label: "trusted proxies"},
	{prefix: wire.RetentionDocument, kind: wire.EventBucket, label: "maximum retention"},
	{prefix: schedulePrefix, kind: wire.EventSchedule, quiet: []string{"name", "id", "changed", "last", "kept", "error", "failing_since", "image_uuid"}, shared: true},
	{prefix: "smb/nodes"},
	{prefix: "smb/privilege/", kind: wire.EventSMB, label: "privileges of ", quiet: []string{"name"}},
	{prefix: "smb/server", kind: wire.EventSMB, label: "server"},
	{prefix: "smb/share/", kind: wire.EventShare, quiet: []string{"name"}},
	{prefix: "smb/sid", kind: wire.EventSMB, label: "server SID"},
	{prefix: "smb/user/", kind: wire.EventSMB, label: "user ", secret: true},
	{prefix: "smbhead/"},
	{prefix: "target/", kind: wire.EventTarget, quiet: []string{"name"}},
	{prefix: "unresolved/"},
	{prefix: "zone/", kind: wire.EventDNS, quiet: []string{"name"}},
}

// The families that have rules of their own.
const (
	addressPrefix     = "address/"
	addressNodePrefix = "address-node/"
	backupPrefix      = "backup/"
	backupStatePrefix = "backup-state/"
	gatewayPrefix     = "gateway/"
	imagePrefix       = "image/"
	iscsiSettings     = "iscsi"
	loginPrefix       = "console/login/"
	ownerPrefix       = "owner/"
	s3KeyPrefix       = "s3key/"
	schedulePrefix    = "schedule/"
)

func familyOf(name string) family {
	for _, f := range families {
		if name == f.prefix || strings.HasSuffix(f.prefix, "/") && strings.HasPrefix(name, f.prefix) {
			return f
		}
	}
	return family{kind: wire.EventDocument, secret: true}
}

// IsConfiguration reports whether a record configures Ashlar. Other records hold the state of a service, or belong to a user's program.
func IsConfiguration(name string) bool {
	kind := familyOf(name).kind
	return kind != "" && kind != wire.EventDocument
}

// change is that of one document.
type change struct {
	family
	subject  string
	verb     string
	was, now []byte
}

// Documents is the Rule for wire.PutDocuments.
func Documents(log event.Log, by *wire.Principal, o *wire.Operation) func(wire.Message) error {
	changes, err := changesOf(log.Tx, o.Body.(*wire.PutDocuments))
	return func(wire.Message) error {
		if err != nil {
			return err
		}
		return documents(log, changes, isOwn(by, log.By.Host))
	}
}

// changesOf returns what would differ after m.
func changesOf(tx meta.Tx, m *wire.PutDocuments) (out []change, err error) {
	for _, d := range m.Documents {
		c := change{family: familyOf(d.Name), now: d.Value}
		if c.kind == "" && c.prefix != addressNodePrefix && c.prefix != backupStatePrefix {
			continue
		}
		var there bool
		if c.was, there, err = document.Value(tx, d.Name); err != nil {
			return nil, err
		}
		c.subject, c.verb = c.label+d.Name[len(c.prefix):], Verb(!there && c.prefix != iscsiSettings, created)
		if c.prefix == wire.ImageTargetDocuments || c.prefix == wire.PublishedDirectoryDocuments {
			c.subject = strings.Replace(strings.TrimSuffix(c.subject, "/"), "//", " for ", 1)
		}
		if d.Delete {
			c.verb, c.now = deleted, nil
		}
		if there == d.Delete || !bytes.Equal(c.was, c.now) {
			out = append(out, c)
		}
	}
	return out, nil
}

// documents adds the events of one commit of documents; own says that a node made it by itself.
func documents(log event.Log, changes []change, own bool) error {
	var events []wire.Event
	for i := range changes {
		c := &changes[i]
		if c.prefix == addressPrefix && c.verb == deleted {
			if _, err := event.Swap(log.Tx, addressPrefix+c.subject, ""); err != nil {
				return err
			}
		}
		switch {
		case c.prefix == loginPrefix: // see below
		case own && (c.shared || c.kind == ""):
			if err := c.happened(log); err != nil {
				return err
			}
		case c.kind != "":
			events = append(events, c.events()...)
		}
	}
	if err := signedOut(log, changes); err != nil {
		return err
	}
	byS3Client := own && slices.ContainsFunc(events, func(e wire.Event) bool { return e.Kind == wire.EventBucket })
	if byS3Client || log.Source == event.Administrators && !slices.ContainsFunc(events, func(e wire.Event) bool { return e.Kind != wire.EventDocument }) {
		log.Source = event.Programs
	}
	return log.Add(events...)
}

// signedOut adds an event for each login at the console that a commit ends. One that begins a login
// only clears old ones away, and its node tells who has come.
func signedOut(log event.Log, changes []change) error {
	var events []wire.Event
	for i := range changes {
		switch c := &changes[i]; {
		case c.prefix != loginPrefix:
		case c.verb != deleted:
			return nil
		default:
			was, _ := decode[struct{ Name string }](c)
			events = append(events, wire.Event{Kind: c.kind, Subject: was.Name, What: "signed out"})
		}
	}
	log.Source = event.Programs // a viewer can cause them
	return log.Add(events...)
}

// decode reads both sides of a change. The masters take any bytes for a document: what is
// not as expected is zero.
func decode[T any](c *change) (was, now T) {
	_, _ = json.Unmarshal(c.was, &was), json.Unmarshal(c.now, &now)
	return was, now
}

// events words a change of configuration.
func (c *change) events() (out []wire.Event) {
	if c.prefix == ownerPrefix {
		return c.owner()
	}
	var d Details
	if c.prefix == s3KeyPrefix && c.verb == deleted {
		return []wire.Event{d.Event(c.kind, c.subject, "revoked")}
	}
	if c.secret || c.verb == deleted || !json.Valid(c.now) {
		return []wire.Event{d.Event(c.kind, c.subject, c.verb)}
	}
	was, now := decode[map[string]json.RawMessage](c)
	names := slices.AppendSeq(slices.Collect(maps.Keys(was)), maps.Keys(now))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		switch {
		case slices.Contains(c.long, name):
			d.Addf(now[name] == nil, "%s removed", name)
			d.Addf(now[name] != nil && !bytes.Equal(was[name], now[name]), "%s set", name)
		case !slices.Contains(c.quiet, name):
			d.field(name, was[name], now[name])
		}
	}
	if c.prefix == imagePrefix && c.verb == changed {
		d.Addf(!bytes.Equal(was["inode"], now["inode"]), "its data was replaced")
		out = c.snapshots()
	}
	if c.prefix == backupPrefix && c.verb == changed {
		out = c.backupRequests()
	}
	if len(d) > 0 || c.verb == created {
		out = append(out, d.Event(c.kind, c.subject, c.verb))
	}
	return out
}

// valueMax is how much of one value is shown, in bytes.
const valueMax = 256

const none = "none"

func show(v json.RawMessage) string {
	s := string(v)
	switch s {
	case "", "null", `""`, "[]", "{}", "0", "false":
		return none
	}
	_ = json.Unmarshal(v, &s) // what is no string is shown as it is
	return s
}

// field says how a field differs: of a list, which elements do.
func (d *Details) field(name string, was, now json.RawMessage) {
	from, to := show(was), show(now)
	if from == to {
		return
	}
	before := len(*d)
	a, b := decode[[]json.RawMessage](&change{was: was, now: now})
	for _, e := range missing(b, a, show) {
		d.Addf(true, "%s + %s", name, wire.Clip(show(e), valueMax))
	}
	for _, e := range missing(a, b, show) {
		d.Addf(true, "%s - %s", name, wire.Clip(show(e), valueMax))
	}
	switch {
	case len(*d) > before:
	case from == none:
		d.Addf(true, "%s %s", name, wire.Clip(to, valueMax))
	case from == "true" && to == none:
		d.Addf(true, "%s false", name)
	default:
		d.Addf(true, "%s %s (was %s)", name, wire.Clip(to, valueMax), wire.Clip(from, valueMax))
	}
}

// missing returns the elements of a that b has not.
func missing[T any](a, b []T, id func(T) string) []T {
	has := make(map[string]bool, len(b))
	for _, e := range b {
		has[id(e)] = true
	}
	return slices.DeleteFunc(slices.Clone(a), func(e T) bool { return has[id(e)] })
}

// snapshots words those that an image has gained and lost.
func (c *change) snapshots() (out []wire.Event) {
	type snapshot struct{ Name, UUID string }
	id := func(s snapshot) string { return s.UUID + s.Name }
	was, now := decode[struct{ Snapshots []snapshot }](c)
	for _, s := range missing(was.Snapshots, now.Snapshots, id) {
		out = append(out, wire.Event{Kind: wire.EventSnapshot, Subject: c.subject + "@" + s.Name, What: deleted})
	}
	for _, s := range missing(now.Snapshots, was.Snapshots, id) {
		out = append(out, wire.Event{Kind: wire.EventSnapshot, Subject: c.subject + "@" + s.Name, What: created})
	}
	return out
}

// owner words which gateway an administrator wants to have an image.
func (c *change) owner() []wire.Event {
	was, now := decode[struct {
		Source, Wanted string
		Followed       bool
	}](c)
	if c.verb == deleted || was.Wanted == now.Wanted && was.Followed == now.Followed {
		return nil
	}
	return []wire.Event{{Kind: c.kind, Subject: now.Source, What: changed + ": to be owned by " + cmp.Or(now.Wanted, "any gateway")}}
}
