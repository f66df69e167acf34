package client

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Document is a small record that the masters keep by name: configuration, or
// what has to outlive a gateway. Names are text of one line, at most 512 bytes,
// by convention "kind/which"; a value is at most 64 KiB.
type Document struct {
	Name string
	// Version is given by the commit that writes the document, and never
	// again; 0 says that it is not there.
	Version uint64
	Value   []byte
}

// Documents returns all documents whose names begin with prefix, in order of
// name, as of one moment; revision is what WatchDocuments goes on from.
func (c *Client) Documents(ctx context.Context, prefix string) (docs []Document, revision uint64, err error) {
	return ReadDocuments(ctx, prefix, c.do)
}

// ReadDocuments is Client.Documents for programs that have no session; ask puts a
// question to the leader.
func ReadDocuments(ctx context.Context, prefix string, ask func(ctx context.Context, q, reply wire.Message) error) (docs []Document, revision uint64, err error) {
	q := &wire.ListDocuments{Prefix: prefix}
	for {
		var r wire.DocumentsPage
		if err := ask(ctx, q, &r); err != nil {
			return nil, 0, err
		}
		if q.After != "" && r.Revision != revision { // changed between the pages
			docs, q.After = nil, ""
			continue
		}
		revision = r.Revision
		for _, d := range r.Documents {
			value := d.Value
			if value == nil {
				value = []byte{} // an empty document is one, too
			}
			docs = append(docs, Document{Name: d.Name, Version: d.Version, Value: value})
		}
		if !r.More {
			return docs, revision, nil
		}
		q.After = docs[len(docs)-1].Name
	}
}

// Document returns the document of a name, of Version 0 if there is none.
func (c *Client) Document(ctx context.Context, name string) (Document, error) {
	docs, _, err := c.Documents(ctx, name)
	if err != nil || len(docs) == 0 || docs[0].Name != name {
		return Document{Name: name}, err
	}
	return docs[0], nil
}

// PutDocuments writes documents, all or none. Each names the Version that it
// replaces, 0 to be made; one with a nil Value is deleted. The error is
// ashlar.Exist if one that was to be made is there, ashlar.Conflict if one is of
// another version. At most 256 documents and 512 KiB go together.
func (c *Client) PutDocuments(ctx context.Context, docs ...Document) error {
	return c.do(ctx, putDocuments(docs), &wire.DocumentsReply{})
}

func putDocuments(docs []Document) *wire.PutDocuments {
	m := &wire.PutDocuments{}
	for _, d := range docs {
		m.Documents = append(m.Documents, wire.Document{Name: d.Name, Version: d.Version, Delete: d.Value == nil, Value: d.Value})
	}
	return m
}

// WatchDocuments returns when a document whose name begins with prefix has been
// changed after revision, or may have been, with a revision to go on from. Who
// then asks for Documents misses nothing.
func (c *Client) WatchDocuments(ctx context.Context, prefix string, revision uint64) (uint64, error) {
	for {
		var r wire.DocumentsReply
		err := c.do(ctx, &wire.WatchDocuments{Prefix: prefix, Revision: revision}, &r)
		if err != nil || r.Revision != revision {
			return r.Revision, err
		}
	}
}

// readAll decodes the documents whose names begin with prefix.
func readAll[T any](ctx context.Context, docs DocumentReader, prefix string) ([]T, error) {
	list, _, err := docs.Documents(ctx, prefix)
	out := make([]T, len(list))
	for i, d := range list {
		if err := json.Unmarshal(d.Value, &out[i]); err != nil {
			return nil, ashlar.E("read", ashlar.Corrupt, "document "+d.Name, err)
		}
	}
	return out, err
}

// removeNamed removes one of the documents that begin with prefix. It fails with ashlar.NotExist.
func removeNamed(ctx context.Context, docs Documents, op, prefix, name string) error {
	list, _, err := docs.Documents(ctx, prefix+name)
	if err != nil {
		return err
	}
	if len(list) == 0 || list[0].Name != prefix+name {
		return ashlar.E(op, ashlar.NotExist, name, errors.New("there is none of that name"))
	}
	return docs.PutDocuments(ctx, Document{Name: list[0].Name, Version: list[0].Version})
}
