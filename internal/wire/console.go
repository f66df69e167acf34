package wire

const (
	kindMakeConsoleLink Kind = 380
	kindConsoleLink     Kind = 381
)

var (
	_ = register[MakeConsoleLink]()
	_ = register[ConsoleLink]()
)

// MakeConsoleLink asks a node for a link that signs in to its console once. Answer: ConsoleLink.
type MakeConsoleLink struct {
	Name string // of whom it is for, by the caller's word
	Role string
}

// Kind implements Message.
func (*MakeConsoleLink) Kind() Kind { return kindMakeConsoleLink }

// Fields implements Message.
func (m *MakeConsoleLink) Fields(c *Codec) {
	Text(c, &m.Name, textMax)
	Text(c, &m.Role, textMax)
}

// ConsoleLink is such a link.
type ConsoleLink struct {
	URL string
}

// Kind implements Message.
func (*ConsoleLink) Kind() Kind { return kindConsoleLink }

// Fields implements Message.
func (m *ConsoleLink) Fields(c *Codec) { Text(c, &m.URL, textMax) }
