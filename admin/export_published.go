package admin

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// PublishedDirectory is a directory that one NFS client mounts by a secret path. Gateways never list that
// path, so other programs at the client's address cannot find the directory.
type PublishedDirectory struct {
	Volume string       `json:"volume"`           // name of the volume
	Path   string       `json:"path"`             // absolute path of the directory in the volume
	Client string       `json:"client"`           // tells the publications of one directory apart
	Rules  []ExportRule `json:"rules"`            // apply in addition to the secret
	Secret string       `json:"secret,omitempty"` // first name of the mount path, which is new for each publication
}

var publishedSecret = regexp.MustCompile(`^[A-Z2-7]{26,64}$`)

// Export returns the export that the gateways serve.
func (p *PublishedDirectory) Export() Export {
	return Export{Volume: p.Volume, Path: p.Path, Mount: rooted(p.Secret + p.Path), Rules: p.Rules}
}

// ExposedBy reports whether an export gives the directory to programs at the publication's addresses, without its secret.
func (p *PublishedDirectory) ExposedBy(e *Export) bool {
	if inner := p.Export(); !e.Contains(&inner) && e.Source() != inner.Source() {
		return false
	}
	return slices.ContainsFunc(e.Rules, func(open ExportRule) bool {
		needsKey := !open.TakesSec(SecSys) || !open.TakesXprtsec(XprtsecNone) && !open.TakesXprtsec(XprtsecTLS)
		return !needsKey && slices.ContainsFunc(p.Rules, func(nodes ExportRule) bool { return rulesOverlap(open.To, nodes.To) })
	})
}

// rulesOverlap reports whether an address matches two rules. Of two networks that overlap, one contains the other.
func rulesOverlap(a, b string) bool {
	contains := func(outer, inner string) bool {
		text, _, _ := strings.Cut(inner, "/")
		addr, err := netip.ParseAddr(text)
		return outer == AllAddresses || err == nil && addressMatches(outer, addr)
	}
	return contains(a, b) || contains(b, a)
}

// check validates a publication and normalizes it.
func (p *PublishedDirectory) check() error {
	p.Path, p.Rules = rooted(p.Path), slices.Clone(p.Rules)
	e := p.Export()
	if p.Client == "" || !publishedSecret.MatchString(p.Secret) {
		return ashlar.E("publish directory", ashlar.Invalid, e.Source(), errors.New("the publication needs a client and a secret"))
	}
	return e.Check()
}

// publishedPrefix begins the names of the records of a directory, or names the record of one of its clients.
// A clean path has no double slash, so no other directory or client has the same prefix.
func publishedPrefix(volume, path, client string) string {
	prefix := wire.PublishedDirectoryDocuments + volume + ":" + rooted(path) + "//"
	if client != "" {
		prefix += client + "/"
	}
	return prefix
}

// decodePublished reports whether a record is valid. A provisioning key can write any value, but only under
// the names of its own volumes, so the value must agree with the name.
func decodePublished(d ashlar.Document) (p PublishedDirectory, ok bool) {
	ok = json.Unmarshal(d.Value, &p) == nil && p.check() == nil && !strings.Contains(p.Volume, ":")
	return p, ok && d.Name == publishedPrefix(p.Volume, p.Path, p.Client)
}

// ReadPublishedDirectories lists the published directories. It omits invalid records.
func ReadPublishedDirectories(ctx context.Context, docs ashlar.DocumentReader) ([]PublishedDirectory, error) {
	list, _, err := docs.Documents(ctx, wire.PublishedDirectoryDocuments)
	all := []PublishedDirectory{}
	for _, d := range list {
		if p, ok := decodePublished(d); ok {
			all = append(all, p)
		}
	}
	return all, err
}

// PublishDirectory publishes a directory with a new secret, and returns the path that the client mounts.
// Gateways serve that path shortly afterwards. A repeated call replaces the rules, and returns the same path.
// A provisioning key suffices. Publications do not count towards [ExportsMax].
func PublishDirectory(ctx context.Context, docs ashlar.DocumentStore, p PublishedDirectory) (mount string, err error) {
	name := publishedPrefix(p.Volume, p.Path, p.Client)
	d, err := state.Find(ctx, docs, name)
	if err != nil {
		return "", err
	}
	p.Secret = rand.Text()
	if old, ok := decodePublished(d); ok {
		p.Secret = old.Secret
	}
	if err := p.check(); err != nil {
		return "", err
	}
	value, err := json.Marshal(p)
	if err != nil {
		return "", err
	}
	return p.Export().Mount, docs.PutDocuments(ctx, ashlar.Document{Name: name, Version: d.Version, Value: value})
}

// UnpublishDirectory ends the publication of a directory to a client, or to all clients if client is empty.
// It does nothing if there is none. Shortly afterwards, gateways refuse the publication's path and file
// handles, and release its locks. [Conn.AwaitExports] waits for that.
func UnpublishDirectory(ctx context.Context, docs ashlar.DocumentStore, volume, path, client string) error {
	list, _, err := docs.Documents(ctx, publishedPrefix(volume, path, client))
	for _, d := range list {
		if err == nil {
			err = docs.PutDocuments(ctx, ashlar.Document{Name: d.Name, Version: d.Version})
		}
	}
	return err
}
