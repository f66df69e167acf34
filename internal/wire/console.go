package wire

// MakeConsoleLink asks a node for a link that signs in to its console once. Answer: ConsoleLink.
//
//wire:message 380
type MakeConsoleLink struct {
	Name string `wire:"textMax"` // of whom it is for, by the caller's word
	Role string `wire:"textMax"`
}

// ConsoleLink is such a link.
//
//wire:message 381
type ConsoleLink struct {
	URL string `wire:"textMax"`
}
