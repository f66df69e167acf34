package ashlar

import "context"

// Document is a small named configuration record that the masters store. Documents hold the
// configuration of the gateways, and gateway state that must survive a failover.
type Document struct {
	// Name is a single line of at most 512 bytes. By convention it has the form "kind/name", for
	// example "gateway/n1".
	Name string
	// Version is assigned by the commit that writes the document, and is never reused.
	// It is 0 for a document that does not exist.
	Version uint64
	// Value is the content of the document, at most 64 KiB.
	Value []byte
}

// DocumentReader reads documents.
type DocumentReader interface {
	// Documents returns a consistent snapshot of the documents whose names start with prefix,
	// sorted by name. The revision is the starting point for WatchDocuments.
	Documents(ctx context.Context, prefix string) (docs []Document, revision uint64, err error)
}

// DocumentStore reads, writes and watches documents. The types *admin.Conn and *client.Client
// implement it.
type DocumentStore interface {
	// DocumentReader provides the method Documents.
	DocumentReader
	// PutDocuments writes documents atomically by compare-and-swap. One call can write at most 256
	// documents and 512 KiB. Set the Version of each document to the version that it replaces, or
	// to 0 to create it. A nil Value deletes the document. PutDocuments fails with [Exist] if a new
	// document already exists, and with [Conflict] if a version does not match.
	PutDocuments(ctx context.Context, docs ...Document) error
	// WatchDocuments waits until a document whose name starts with prefix may have changed after
	// revision, and returns the new revision. Call Documents afterwards to read the changes.
	WatchDocuments(ctx context.Context, prefix string, revision uint64) (uint64, error)
}
