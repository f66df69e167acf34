package wire

const (
	kindPutDocuments   Kind = 88
	kindDocumentsRep   Kind = 89
	kindListDocuments  Kind = 90
	kindDocumentsPage  Kind = 91
	kindWatchDocuments Kind = 92
)

var (
	_ = registerChange[PutDocuments]()
	_ = register[DocumentsReply]()
	_ = register[ListDocuments]()
	_ = register[DocumentsPage]()
	_ = register[WatchDocuments]()
)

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
	Name    string
	Version uint64
	Delete  bool // in PutDocuments only
	Value   []byte
}

func codeDocument(c *Codec, d *Document) {
	Text(c, &d.Name, DocumentNameMax)
	U64(c, &d.Version)
	Bool(c, &d.Delete)
	Blob(c, &d.Value, DocumentMax)
}

// PutDocuments changes documents, all or none: each must be of the Version
// given, 0 for one that is not there, otherwise the answer is ashlar.Exist or
// ashlar.Conflict. Answer: DocumentsReply.
type PutDocuments struct {
	Documents []Document
}

// Kind implements Message.
func (*PutDocuments) Kind() Kind { return kindPutDocuments }

// Fields implements Message.
func (m *PutDocuments) Fields(c *Codec) { List(c, &m.Documents, DocumentsMax, codeDocument) }

// DocumentsReply is the revision of documents: the number of the last commit
// that changed any.
type DocumentsReply struct {
	Revision uint64
}

// Kind implements Message.
func (*DocumentsReply) Kind() Kind { return kindDocumentsRep }

// Fields implements Message.
func (m *DocumentsReply) Fields(c *Codec) { U64(c, &m.Revision) }

// ListDocuments asks for the documents whose names begin with Prefix and come
// after After. Answer: DocumentsPage.
type ListDocuments struct {
	Prefix string
	After  string
}

// Kind implements Message.
func (*ListDocuments) Kind() Kind { return kindListDocuments }

// Fields implements Message.
func (m *ListDocuments) Fields(c *Codec) {
	Text(c, &m.Prefix, DocumentNameMax)
	Text(c, &m.After, DocumentNameMax)
}

// DocumentsPage is documents in order of name, as of a revision. More says that
// others follow the last.
type DocumentsPage struct {
	Revision  uint64
	More      bool
	Documents []Document
}

// Kind implements Message.
func (*DocumentsPage) Kind() Kind { return kindDocumentsPage }

// Fields implements Message.
func (m *DocumentsPage) Fields(c *Codec) {
	U64(c, &m.Revision)
	Bool(c, &m.More)
	List(c, &m.Documents, DocumentsPageMax, codeDocument)
}

// WatchDocuments is answered when a document whose name begins with Prefix was
// changed after Revision, or after a while. Answer: DocumentsReply, with Revision
// as it was if nothing changed.
type WatchDocuments struct {
	Prefix   string
	Revision uint64
}

// Kind implements Message.
func (*WatchDocuments) Kind() Kind { return kindWatchDocuments }

// Fields implements Message.
func (m *WatchDocuments) Fields(c *Codec) {
	Text(c, &m.Prefix, DocumentNameMax)
	U64(c, &m.Revision)
}
