package wire

// Limits of documents.
const (
	// DocumentNameMax is the longest name of a document, in bytes.
	DocumentNameMax = 512
	// DocumentMax is the largest document, in bytes.
	DocumentMax = 64 << 10
	// DocumentsMax is the most documents changed in one commit.
	DocumentsMax = 256
	// DocumentsBytesMax is the most bytes of names and values in one commit.
	DocumentsBytesMax = 512 << 10
	// DocumentsPageMax is the most documents in one page of a list.
	DocumentsPageMax = 8192
)

// Document is a small record of the cluster's configuration or of what has to
// outlive a gateway.
//
//	+------+---------+--------+-------+
//	| name | version | delete | value |
//	| text | u64     | u8     | blob  |
//	+------+---------+--------+-------+
//
// Version is the revision of the commit that wrote it, so that none is ever
// given twice, and 0 if it is not there.
type Document struct {
	Name    string `wire:"DocumentNameMax"`
	Version uint64
	Delete  bool   // in PutDocuments only
	Value   []byte `wire:"DocumentMax"`
}

// PutDocuments changes documents, all or none: each must be of the Version
// given, 0 for one that is not there, otherwise the answer is ashlar.Exist or
// ashlar.Conflict. Answer: DocumentsReply.
//
//wire:message 88 change
type PutDocuments struct {
	Documents []Document `wire:"DocumentsMax"`
}

// DocumentsReply is the revision of documents: the number of the last commit
// that changed any.
//
//wire:message 89
type DocumentsReply struct {
	Revision uint64
}

// ListDocuments asks for the documents whose names begin with Prefix and come
// after After. Answer: DocumentsPage.
//
//wire:message 90
type ListDocuments struct {
	Prefix string `wire:"DocumentNameMax"`
	After  string `wire:"DocumentNameMax"`
}

// DocumentsPage is documents in order of name, as of a revision. More says that
// others follow the last.
//
//wire:message 91
type DocumentsPage struct {
	Revision  uint64
	More      bool
	Documents []Document `wire:"DocumentsPageMax"`
}

// WatchDocuments is answered when a document whose name begins with Prefix was
// changed after Revision, or after a while. Answer: DocumentsReply, with Revision
// as it was if nothing changed.
//
//wire:message 92
type WatchDocuments struct {
	Prefix   string `wire:"DocumentNameMax"`
	Revision uint64
}
