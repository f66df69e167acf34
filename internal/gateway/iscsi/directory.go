// Package iscsi is an iSCSI target (RFC 7143): connections, login, sessions
// and the transport of SCSI commands. It stores nothing and knows no target by
// itself: a Directory does.
package iscsi

import (
	"context"
	"net/netip"
	"strconv"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
)

// Directory knows which targets there are, and who may use them.
type Directory interface {
	// Discover returns the targets that an initiator may log in to, for
	// SendTargets.
	Discover(ctx context.Context, who *Initiator) ([]Listed, error)
	// DiscoveryAccounts returns the accounts of discovery sessions: an
	// initiator proves that it knows one of in, if there are any, and is shown
	// out if it asks.
	DiscoveryAccounts(ctx context.Context) (in []Account, out *Account, err error)
	// Access returns how an initiator may log in to a target. It fails with
	// ashlar.NotExist, ashlar.Permission, ashlar.NotReady (offline) or
	// ashlar.Overloaded (a limit on sessions).
	Access(ctx context.Context, target string, who *Initiator) (*Access, error)
}

// Initiator is who logs in, by its own word but for the addresses.
type Initiator struct {
	Name  string // iqn., eui. or naa. name
	Alias string
	From  netip.AddrPort
	To    netip.AddrPort // the portal it came to
}

// Listed is a target and its portals as discovery shows them.
type Listed struct {
	Name    string
	Portals []Portal
}

// Portal is an address of a portal group (RFC 7143 §4.2.1).
type Portal struct {
	Addr  string // host:port, with brackets around an IPv6 address
	Group uint16
}

// String formats a portal as discovery shows it.
func (p Portal) String() string { return p.Addr + "," + strconv.Itoa(int(p.Group)) }

// Account is a CHAP name and its secret (RFC 7143 §12.1).
type Account struct {
	Name   string
	Secret []byte
}

// Access is how an initiator may use a target.
type Access struct {
	In    []Account // it proves that it knows one, if there are any
	Out   *Account  // what the target proves when asked
	Group uint16    // portal group tag
	Alias string    // shown to the initiator, if not empty
	// Offers are the target's values for keys that are negotiated, by their names
	// (RFC 7143 §13), and some of tgt: MaxXmitDataSegmentLength, the most data of a PDU to
	// the initiator, MaxQueueCmd, in place of Options.Window, and nop_interval and
	// nop_count, in place of Options.PingEvery and SilentMax (patience). Without a value the target
	// agrees to the best there is, and to what Options say.
	Offers map[string]string
	// SessionsMax is how many iSCSI sessions the target may have; 0: no limit.
	// One that takes the place of an older one is not counted.
	SessionsMax int
	// Admit, if not nil, is told of every SCSI command, with the data that it moves
	// at most, and returns how long it has to wait: limits on operations and bytes of
	// a logical unit, an initiator or both (package rate).
	Admit func(lun [8]byte, bytes int) time.Duration
	// Backlog, if not nil, returns how long a new command would wait. Every RecheckInterval, the delay of
	// a waiting command is shortened to the backlog. Raising a limit therefore releases the command.
	Backlog func(lun [8]byte) time.Duration
	// Redirect sends the initiator elsewhere, if not nil (RFC 7143 §11.13.5).
	Redirect *Redirect
	// Open makes the nexus of a new session, or of one that takes the place of
	// an older with the same name.
	Open func(ctx context.Context, id scsi.NexusID) (*scsi.Nexus, error)
}

// Redirect names where a target is to be found.
type Redirect struct {
	Addr      string
	Permanent bool
}
