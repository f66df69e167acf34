package wire

const (
	kindWatchDocumentNames Kind = 1460
	kindDocumentNames      Kind = 1461
)

var (
	_ = register[WatchDocumentNames]()
	_ = register[DocumentNames]()
)

// DocumentNamesMax limits the names in DocumentNames.
const DocumentNamesMax = 1024

// WatchDocumentNames is like WatchDocuments, but also asks which documents have changed, since 0.14.0.
// Answer: DocumentNames.
type WatchDocumentNames WatchDocuments

// Kind implements Message.
func (*WatchDocumentNames) Kind() Kind { return kindWatchDocumentNames }

// Fields implements Message.
func (m *WatchDocumentNames) Fields(c *Codec) { (*WatchDocuments)(m).Fields(c) }

// DocumentNames lists the documents that were written or deleted up to Revision. A name may repeat.
type DocumentNames struct {
	Revision uint64
	All      bool // the names are unknown, so any document may have changed
	Names    []string
}

// Kind implements Message.
func (*DocumentNames) Kind() Kind { return kindDocumentNames }

// Fields implements Message.
func (m *DocumentNames) Fields(c *Codec) {
	U64(c, &m.Revision)
	Bool(c, &m.All)
	List(c, &m.Names, DocumentNamesMax, func(c *Codec, name *string) { Text(c, name, DocumentNameMax) })
}
