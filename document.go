package ashlar

import "context"

// Document is a small named record that the masters store. Documents hold the configuration of
// the gateways and the state that must outlive a gateway.
type Document struct {
	// Name is one line of at most 512 bytes, by convention "kind/which".
	Name string
	// Version is assigned by the commit that writes the document, and is never reused.
	// It is 0 for a document that does not exist.
	Version uint64
	// Value has at most 64 KiB.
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
	DocumentReader
	// PutDocuments writes at most 256 documents and 512 KiB atomically, by compare-and-swap.
	// Each document carries the Version that it replaces, or 0 to be created. A nil Value deletes
	// it. The error is Exist if a document to be created exists, and Conflict for another version.
	PutDocuments(ctx context.Context, docs ...Document) error
	// WatchDocuments waits until a document whose name starts with prefix may have changed after
	// revision, and returns the new revision. A following call of Documents misses no change.
	WatchDocuments(ctx context.Context, prefix string, revision uint64) (uint64, error)
}
