// Package document evaluates documents: small records by name that are changed
// by compare and set, several in one commit. What they mean is for those who
// write them: iSCSI targets, portals, accounts, and what a logical unit has to
// remember whichever gateway serves it.
//
// Every commit has a revision, one above the last, which becomes the version of
// all that it writes: no version is given twice, also not to a document that is
// deleted and made again. Names are ordered by bytes and listed by prefix.
//
// It is pure, as all of meta is; what survives a crash is what the log has.
package document

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Limits.
const (
	// CountMax is the most documents there are.
	CountMax = 1 << 18
	// pageBytes is how many bytes of names and values go into a page, and a
	// document more.
	pageBytes = 2 << 20
	// overhead is what a document takes in a page beside its name and value.
	overhead = 17
)

// all is what is kept of all documents together.
type all struct {
	Revision uint64
	Count    uint64
}

func (r *all) Fields(c *wire.Codec) {
	key.VersionSince(c, 1, 2) // both have the same fields
	wire.U64(c, &r.Revision)
	wire.U64(c, &r.Count)
}

// Revision returns the revision of the last commit, 0 before the first.
func Revision(tx key.Tx) (uint64, error) {
	var a all
	_, err := key.Load(tx, key.Documents(), &a)
	return a.Revision, err
}

// Total returns the number of all documents.
func Total(tx key.Tx) (uint64, error) {
	var a all
	_, err := key.Load(tx, key.Documents(), &a)
	return a.Count, err
}

// Value returns that of a document, and whether there is one.
func Value(tx key.Tx, name string) (value []byte, there bool, err error) {
	var r key.DocumentRecord
	there, err = key.Load(tx, key.Document(name), &r)
	return r.Value, there, err
}

// Evaluate evaluates an operation if it is one on documents. It writes nothing
// when it fails. writer is the capability of the program that has encoded the values.
func Evaluate(tx key.Tx, body wire.Message, writer wire.Capability) (reply wire.Message, note string, handled bool, err error) {
	switch m := body.(type) {
	case *wire.PutDocuments:
		reply, note, err = put(tx, m, writer)
	case *wire.ListDocuments:
		reply, err = list(tx, m)
	default:
		return nil, "", false, nil
	}
	if err != nil {
		return nil, "", true, err
	}
	return reply, note, true, nil
}

func put(tx key.Tx, m *wire.PutDocuments, writer wire.Capability) (wire.Message, string, error) {
	var a all
	if _, err := key.Load(tx, key.Documents(), &a); err != nil {
		return nil, "", err
	}
	if err := check(m); err != nil {
		return nil, "", err
	}
	for i := range m.Documents {
		there, err := compare(tx, &m.Documents[i])
		switch {
		case err != nil:
			return nil, "", err
		case there && m.Documents[i].Delete:
			a.Count--
		case !there && !m.Documents[i].Delete:
			a.Count++
		}
	}
	if a.Count > CountMax {
		return nil, "", ashlar.E("write configuration record", ashlar.NoSpace, "", fmt.Errorf("the cluster has reached the limit of %d configuration records", CountMax))
	}
	if len(m.Documents) == 0 {
		return &wire.DocumentsReply{Revision: a.Revision}, "", nil
	}
	active, err := key.ActiveCapability(tx)
	if err != nil {
		return nil, "", err
	}
	a.Revision++
	var names []string
	for i := range m.Documents {
		d := &m.Documents[i]
		if d.Delete {
			tx.Delete(key.Document(d.Name))
			names = append(names, "-"+d.Name)
			continue
		}
		record := &key.DocumentRecord{Version: a.Revision, Value: d.Value, Writer: min(writer, active)}
		tx.Set(key.Document(d.Name), key.EncodeSize(record, len(d.Value)+14))
		names = append(names, d.Name)
	}
	key.Store(tx, key.Documents(), &a)
	return &wire.DocumentsReply{Revision: a.Revision}, "documents " + shorten(names), nil
}

// Rewrite replaces the values of the documents with a prefix, in one revision. change returns nil to keep a
// value. Rewrite is for conversions that the masters make themselves, so it ignores the limits of a request.
func Rewrite(tx key.Tx, prefix string, change func(name string, value []byte) []byte) error {
	var changed []wire.Document
	for q := (&wire.ListDocuments{Prefix: prefix}); ; {
		reply, err := list(tx, q)
		if err != nil {
			return err
		}
		page := reply.(*wire.DocumentsPage)
		for _, d := range page.Documents {
			if q.After, d.Value = d.Name, change(d.Name, d.Value); d.Value != nil {
				changed = append(changed, d)
			}
		}
		if !page.More {
			break
		}
	}
	var a all
	if _, err := key.Load(tx, key.Documents(), &a); err != nil || len(changed) == 0 {
		return err
	}
	active, err := key.ActiveCapability(tx)
	if err != nil {
		return err
	}
	a.Revision++
	for _, d := range changed {
		key.Store(tx, key.Document(d.Name), &key.DocumentRecord{Version: a.Revision, Value: d.Value, Writer: active})
	}
	key.Store(tx, key.Documents(), &a)
	return nil
}

// noteNames is how many names a line of the change log has.
const noteNames = 8

func shorten(names []string) string {
	if len(names) <= noteNames {
		return strings.Join(names, " ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:noteNames], " "), len(names)-noteNames)
}

// check refuses what could not be written whatever there is.
func check(m *wire.PutDocuments) error {
	seen, size := make(map[string]bool, len(m.Documents)), 0
	for i := range m.Documents {
		d := &m.Documents[i]
		size += len(d.Name) + len(d.Value)
		if err := checkName(d.Name); err != nil {
			return err
		}
		if seen[d.Name] {
			return ashlar.E("write configuration record", ashlar.Invalid, d.Name, errors.New("the request changes the same configuration record twice"))
		}
		seen[d.Name] = true
	}
	if size > wire.DocumentsBytesMax {
		return ashlar.E("write configuration record", ashlar.TooBig, "", fmt.Errorf("the request contains %d bytes of configuration records, but the limit is %d", size, wire.DocumentsBytesMax))
	}
	return nil
}

func checkName(name string) error {
	bad := func(r rune) bool { return r < ' ' || r == 0x7f }
	if name == "" || !utf8.ValidString(name) || strings.ContainsFunc(name, bad) {
		return ashlar.E("write configuration record", ashlar.Invalid, fmt.Sprintf("%q", name), errors.New("the name of a configuration record must be a single non-empty line of text"))
	}
	return nil
}

// compare tells whether a document is there, with an error unless it is of the
// version that is to be replaced.
func compare(tx key.Tx, d *wire.Document) (there bool, err error) {
	var old key.DocumentRecord
	there, err = key.Load(tx, key.Document(d.Name), &old)
	switch {
	case err != nil:
		return there, err
	case there && d.Version == 0:
		return there, ashlar.E("write configuration record", ashlar.Exist, d.Name, nil)
	case !there && d.Version != 0:
		return there, ashlar.E("write configuration record", ashlar.Conflict, d.Name, errors.New("another client has deleted the configuration record since it was read"))
	case d.Version != old.Version:
		return there, ashlar.E("write configuration record", ashlar.Conflict, d.Name, fmt.Errorf("another client has changed the configuration record: it is now at"+
			" version %d, but the request expected version %d", old.Version, d.Version))
	}
	return there, nil
}

func list(tx key.Tx, m *wire.ListDocuments) (wire.Message, error) {
	rev, err := Revision(tx)
	if err != nil {
		return nil, err
	}
	r := &wire.DocumentsPage{Revision: rev}
	lo, hi := key.DocumentRange(m.Prefix)
	if m.After >= m.Prefix && m.After != "" {
		lo = append(key.Document(m.After), 0) // the least name after it
	}
	size := 0
	tx.Scan(lo, hi, func(k, v []byte) bool {
		if size >= pageBytes || len(r.Documents) == wire.DocumentsPageMax {
			r.More = true
			return false
		}
		var d key.DocumentRecord
		name, _ := key.DocumentName(k)
		if derr := key.Decode(v, &d); derr != nil {
			err = ashlar.E("read metadata", ashlar.Corrupt, key.String(k), derr)
			return false
		}
		r.Documents = append(r.Documents, wire.Document{Name: name, Version: d.Version, Value: d.Value})
		size += len(name) + len(d.Value) + overhead
		return true
	})
	if err != nil {
		return nil, err
	}
	return r, nil
}

// Count returns how many documents have names that begin with prefix.
func Count(tx key.Tx, prefix string) (n int) {
	lo, hi := key.DocumentRange(prefix)
	tx.Scan(lo, hi, func(_, _ []byte) bool {
		n++
		return true
	})
	return n
}

// SkipRevisions advances the revision by n, so that restored metadata repeats no version of a document.
func SkipRevisions(tx key.Tx, n uint64) error {
	var a all
	if _, err := key.Load(tx, key.Documents(), &a); err != nil {
		return err
	}
	a.Revision += n
	key.Store(tx, key.Documents(), &a)
	return nil
}
