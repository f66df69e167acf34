package adminconn

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func (c *Conn) Documents(ctx context.Context, prefix string) (docs []ashlar.Document, revision uint64, err error) {
	q := &wire.ListDocuments{Prefix: prefix}
	for {
		var r wire.DocumentsPage
		if err := c.Do(ctx, q, &r); err != nil {
			return nil, 0, err
		}
		if q.After != "" && r.Revision != revision { // a commit came between two pages
			docs, q.After = nil, ""
			continue
		}
		revision = r.Revision
		for _, d := range r.Documents {
			value := d.Value
			if value == nil {
				value = []byte{} // nil would delete the document when it is written back
			}
			docs = append(docs, ashlar.Document{Name: d.Name, Version: d.Version, Value: value})
		}
		if !r.More {
			return docs, revision, nil
		}
		q.After = docs[len(docs)-1].Name
	}
}

func (c *Conn) PutDocuments(ctx context.Context, docs ...ashlar.Document) error {
	return c.Do(ctx, PutMessage(docs), &wire.DocumentsReply{})
}

// WatchDocumentNames is like WatchDocuments, but also reports which documents have changed. The list
// is empty after a long wait. Only an administrator gets the names.
func (c *Conn) WatchDocumentNames(ctx context.Context, prefix string, revision uint64) (*wire.DocumentNames, error) {
	if ring := c.opts.KeyRing; ring == nil || ring.Credential() == nil || ring.Credential().Principal.Administers() {
		r := new(wire.DocumentNames)
		return r, c.route.Do(ctx, &wire.WatchDocumentNames{Prefix: prefix, Revision: revision}, r)
	}
	revision, err := c.WatchDocuments(ctx, prefix, revision)
	return &wire.DocumentNames{Revision: revision, All: true}, err
}

// PutMessage returns the request that writes docs.
func PutMessage(docs []ashlar.Document) *wire.PutDocuments {
	m := &wire.PutDocuments{}
	for _, d := range docs {
		m.Documents = append(m.Documents, wire.Document{Name: d.Name, Version: d.Version, Delete: d.Value == nil, Value: d.Value})
	}
	return m
}

// WatchDocuments implements ashlar.DocumentStore. The request timeout does not apply.
func (c *Conn) WatchDocuments(ctx context.Context, prefix string, revision uint64) (uint64, error) {
	for {
		var r wire.DocumentsReply
		err := c.route.Do(ctx, &wire.WatchDocuments{Prefix: prefix, Revision: revision}, &r)
		if err != nil || r.Revision != revision {
			return r.Revision, err
		}
	}
}
