package wire

// DocumentNamesMax limits the names in DocumentNames.
const DocumentNamesMax = 1024

// WatchDocumentNames is like WatchDocuments, but also asks which documents have changed, since 0.14.0.
// Answer: DocumentNames.
//
//wire:message 1460
type WatchDocumentNames WatchDocuments

// DocumentNames lists the documents that were written or deleted up to Revision. A name may repeat.
//
//wire:message 1461
type DocumentNames struct {
	Revision uint64
	All      bool     // the names are unknown, so any document may have changed
	Names    []string `wire:"DocumentNamesMax,DocumentNameMax"`
}
