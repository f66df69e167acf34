package wire

import "github.com/ashlarfs/ashlar"

// Limits of events.
const (
	// EventTextMax is the longest that any text of an event is, in bytes.
	EventTextMax = 1024
	// EventsPageMax is the most events in one answer.
	EventsPageMax = 256
	eventKindsMax = 64
)

// The kinds of events: what they are about.
const (
	EventAccount  = "account"
	EventAddress  = "address"
	EventAlert    = "alert"
	EventBackup   = "backup"
	EventBucket   = "bucket"
	EventClient   = "client"
	EventConsole  = "console"
	EventDisk     = "disk"
	EventDNS      = "dns"
	EventDocument = "document"
	EventExport   = "export"
	EventGateway  = "gateway"
	EventImage    = "image"
	EventKey      = "key"
	EventLoss     = "loss"
	EventMaster   = "master"
	EventMetadata = "metadata"
	EventNode     = "node"
	EventPool     = "pool"
	EventQuota    = "quota"
	EventSchedule = "schedule"
	EventScrub    = "scrub"
	EventShare    = "share"
	EventSMB      = "smb"
	EventSnapshot = "snapshot"
	EventTarget   = "target"
	EventTrash    = "trash"
	EventTrust    = "trust"
	EventVolume   = "volume"
)

// EventKinds returns all kinds of events.
func EventKinds() []string {
	return []string{
		EventAccount, EventAddress, EventAlert, EventBackup, EventBucket, EventClient, EventConsole, EventDisk, EventDNS, EventDocument,
		EventExport, EventGateway, EventImage, EventKey, EventLoss, EventMaster, EventMetadata, EventNode, EventPool, EventQuota,
		EventSchedule, EventScrub, EventShare, EventSMB, EventSnapshot, EventTarget, EventTrash, EventTrust, EventVolume,
	}
}

// Actor is who has changed something. The zero Actor is the cluster itself.
type Actor struct {
	Key     string // Principal.String
	KeyID   KeyID
	Addr    string // that the connection came from
	Host    string // by its own word, as is Command
	Command string
}

// Event is a change of configuration, or something that happened to the cluster.
type Event struct {
	Number uint64 // one above the last
	Time   int64  // by the leader's clock, nanoseconds since 1970
	Term   uint64 // of that leader

	Kind    string
	Subject string
	What    string
	Cause   string
	// Group is the first of the placement groups concerned, if any, and Epoch its epoch. Of
	// an address Epoch is its ownership epoch.
	Group ashlar.PGID
	Epoch ashlar.Epoch
	By    Actor
}

// Texts returns those of an event, in the order in which they are coded.
func (e *Event) Texts() []*string {
	return []*string{&e.Kind, &e.Subject, &e.What, &e.Cause, &e.By.Key, &e.By.Addr, &e.By.Host, &e.By.Command}
}

// Clip shortens texts that are too long.
func (e *Event) Clip() {
	for _, s := range e.Texts() {
		*s = Clip(*s, EventTextMax)
	}
}

// Clip returns s, or its beginning and "..." in at most n bytes.
func Clip(s string, n int) string {
	if len(s) <= n {
		return s
	}
	end := 0
	for i := range s {
		if i > n-len("...") {
			break
		}
		end = i
	}
	return s[:end] + "..."
}

// Fields codes an event.
func (e *Event) Fields(c *Codec) {
	U64(c, &e.Number)
	I64(c, &e.Time)
	U64(c, &e.Term)
	U32(c, &e.Group)
	U64(c, &e.Epoch)
	U64(c, &e.By.KeyID)
	for _, s := range e.Texts() {
		Text(c, s, EventTextMax)
	}
}

// ListEvents asks for events that are numbered above After, without a session. With Wait
// the answer is held for a while if there is none at all. Answer: EventsPage.
//
//wire:message 350
type ListEvents struct {
	After uint64
	Since int64    // none of an earlier Time
	Key   string   `wire:"EventTextMax"`               // only those of this name or id
	Kinds []string `wire:"eventKindsMax,EventTextMax"` // only of these
	Wait  bool
}

// EventsPage is the events asked for that are numbered up to Last, in order. More says that
// there are later ones to look at.
//
//wire:message 351
type EventsPage struct {
	Events []Event `wire:"EventsPageMax"`
	Last   uint64
	More   bool
}

// ReportEvent is a node's word of what an administrator has had it do, past the masters. Nonce
// is the same when it is sent again. Answer: Empty.
//
//wire:message 352
type ReportEvent struct {
	Nonce uint64
	Event Event
}
