package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The documents of the configuration:
//
//	iscsi              the global settings; every change writes it
//	target/NAME        a Target, by its iSCSI name
//	portal/ADDR:PORT   a Portal
//	account/NAME       an Account, its secret encrypted
//
// Each is a JSON object. An unknown member is an error, because a rewrite would lose it.
const (
	settingsDocument = "iscsi"
	targetPrefix     = "target/"
	portalPrefix     = "portal/"
	accountPrefix    = "account/"
)

// TargetStore reads and changes the iSCSI configuration. It is safe for concurrent use.
type TargetStore struct {
	docs    ashlar.DocumentStore
	secrets secretSource // asked at each read, because a rotation encrypts the accounts with a new secret
}

// A secretSource supplies the cluster secret.
type secretSource interface {
	Secret(context.Context) ([]byte, error)
}

// fixedSecret is a secret that the caller has given.
type fixedSecret string

func (s fixedSecret) Secret(context.Context) ([]byte, error) { return []byte(s), nil }

// NewTargetStore returns a store for the iSCSI configuration in docs. It uses the cluster secret to
// encrypt the CHAP secrets. See also [Conn.TargetStore].
func NewTargetStore(docs ashlar.DocumentStore, secret []byte) (*TargetStore, error) {
	return &TargetStore{docs: docs, secrets: fixedSecret(secret)}, nil
}

// TargetStore returns the cluster's iSCSI configuration.
func (c *Conn) TargetStore(context.Context) (*TargetStore, error) {
	return &TargetStore{docs: c, secrets: c}, nil
}

// Read returns a copy of the current configuration.
func (s *TargetStore) Read(ctx context.Context) (*Targets, error) {
	t, _, err := s.read(ctx)
	return t, err
}

// Watch waits for a possible change after the given revision. It returns the configuration and its
// new revision. It returns at once for revision 0.
func (s *TargetStore) Watch(ctx context.Context, revision uint64) (*Targets, uint64, error) {
	if revision != 0 {
		if _, err := s.docs.WatchDocuments(ctx, settingsDocument, revision); err != nil {
			return nil, revision, err
		}
	}
	return s.read(ctx)
}

// read lists the documents repeatedly until no change has come in between.
func (s *TargetStore) read(ctx context.Context) (*Targets, uint64, error) {
	for {
		t := &Targets{docs: map[string]ashlar.Document{}}
		var first uint64
		for i, prefix := range []string{settingsDocument, targetPrefix, portalPrefix, accountPrefix} {
			docs, revision, err := s.docs.Documents(ctx, prefix)
			if err != nil {
				return nil, 0, err
			}
			if i == 0 {
				first = revision
			}
			for _, d := range docs {
				if err := t.take(d); err != nil {
					return nil, 0, err
				}
			}
		}
		again, _, err := s.docs.Documents(ctx, settingsDocument)
		if err != nil {
			return nil, 0, err
		}
		if len(again) == 0 || again[0].Version == t.docs[settingsDocument].Version {
			t.sort()
			secret, err := s.secrets.Secret(ctx) // after the records, which a rotation may have just encrypted again
			t.vault = vault.New(secret, vault.CHAPAccount)
			return t, first, err
		}
	}
}

// take decodes a document and adds it to t.
func (t *Targets) take(d ashlar.Document) error {
	var err error
	switch {
	case d.Name == settingsDocument:
		err = decodeDocument(d, &t.settings)
	case strings.HasPrefix(d.Name, targetPrefix):
		x := new(Target)
		err = decodeDocument(d, x)
		t.List = append(t.List, x)
	case strings.HasPrefix(d.Name, portalPrefix):
		x := new(Portal)
		err = decodeDocument(d, x)
		t.Portals = append(t.Portals, x)
	case strings.HasPrefix(d.Name, accountPrefix):
		x := new(Account)
		err = decodeDocument(d, x)
		t.Accounts = append(t.Accounts, x)
	default:
		return nil
	}
	t.docs[d.Name] = d
	return err
}

func decodeDocument(d ashlar.Document, v any) error {
	dec := json.NewDecoder(bytes.NewReader(d.Value))
	dec.DisallowUnknownFields()
	if err := dec.Decode(v); err != nil {
		return ashlar.E("read", ashlar.Version, "configuration record "+d.Name, err)
	}
	return nil
}

// Change calls edit to modify the configuration, validates the result and stores it atomically.
// After a concurrent change it calls edit again, so edit must have no side effects.
func (s *TargetStore) Change(ctx context.Context, edit func(*Targets) error) error {
	for range state.ChangeTries {
		t, err := s.Read(ctx)
		if err != nil {
			return err
		}
		sources := t.sources()
		if err := edit(t); err != nil {
			return err
		}
		if err := t.Check(); err != nil {
			return err
		}
		docs, err := t.changes()
		if err != nil || len(docs) == 0 {
			return err
		}
		if err := state.UnbindLUNFiles(ctx, s.docs, sources); err != nil { // a new LUN gets the file that has its path now
			return err
		}
		if err = s.docs.PutDocuments(ctx, docs...); !errors.Is(err, ashlar.Exist) && !errors.Is(err, ashlar.Conflict) {
			return err
		}
	}
	return ashlar.E("change targets", ashlar.Busy, "", errors.New("other clients keep modifying the targets; try again"))
}

// sources returns the sources of all LUNs.
func (t *Targets) sources() (all []string) {
	for _, x := range t.List {
		for i := range x.LUNs {
			all = append(all, x.LUNs[i].Source)
		}
	}
	return all
}

// changes returns the documents that have changed since they were read, sorted by name and followed
// by the settings. It returns none if nothing has changed.
func (t *Targets) changes() ([]ashlar.Document, error) {
	now := map[string]any{}
	for _, x := range t.List {
		now[targetPrefix+x.Name] = x
	}
	for _, x := range t.Portals {
		now[portalPrefix+x.Addr] = x
	}
	for _, x := range t.Accounts {
		now[accountPrefix+x.Name] = x
	}
	var out []ashlar.Document
	for _, name := range slices.Sorted(maps.Keys(now)) {
		b, err := json.Marshal(now[name])
		if err != nil {
			return nil, err
		}
		if len(b) > wire.DocumentMax {
			return nil, ashlar.E("save iSCSI configuration", ashlar.TooBig, name,
				fmt.Errorf("the record would take %d bytes, but the limit is %d; give the target fewer LUNs or access rules", len(b), wire.DocumentMax))
		}
		if old := t.docs[name]; !bytes.Equal(old.Value, b) {
			out = append(out, ashlar.Document{Name: name, Version: old.Version, Value: b})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(t.docs)) {
		if name != settingsDocument && now[name] == nil {
			out = append(out, ashlar.Document{Name: name, Version: t.docs[name].Version})
		}
	}
	b, err := json.Marshal(&t.settings)
	old := t.docs[settingsDocument]
	if err != nil || len(out) == 0 && (bytes.Equal(b, old.Value) || old.Version == 0 && t.settings.isZero()) {
		return nil, err
	}
	out = append(out, t.needs...)
	if len(out) >= wire.DocumentsMax {
		return nil, ashlar.E("change targets", ashlar.TooBig, "", fmt.Errorf("cannot change %d targets, accounts and portals in one request; the limit is %d", len(out), wire.DocumentsMax-1))
	}
	t.settings.Changes++
	b, err = json.Marshal(&t.settings)
	return append(out, ashlar.Document{Name: settingsDocument, Version: old.Version, Value: b}), err
}

// renameSource replaces the image from, given as POOL/NAME, in all logical units.
func (t *Targets) renameSource(from, to string) {
	for _, x := range t.List {
		for i := range x.LUNs {
			l := &x.LUNs[i]
			switch source, snapshot := CutSnapshot(l.Source); {
			case source != from:
			case snapshot != "":
				l.Source = to + "@" + snapshot
			default:
				l.Source = to
			}
		}
	}
}

// RenameImage updates all logical units that use the image from to use the image to. Both names
// have the form POOL/NAME. It writes docs in the same commit. To rename an image, call
// Client.RenameImage in package client, which calls this method.
func (s *TargetStore) RenameImage(ctx context.Context, from, to string, docs ...ashlar.Document) error {
	for range state.ChangeTries {
		t, err := s.Read(ctx)
		if err != nil {
			return err
		}
		t.renameSource(from, to)
		more, err := t.changes()
		if err != nil {
			return err
		}
		err = s.docs.PutDocuments(ctx, slices.Concat(docs, more)...)
		if !errors.Is(err, ashlar.Conflict) || len(more) == 0 { // otherwise the targets may have changed
			return err
		}
	}
	return ashlar.E("rename image", ashlar.Busy, from, errors.New("other clients keep modifying the targets; try again"))
}
