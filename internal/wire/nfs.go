package wire

import "github.com/ashlarfs/ashlar"

// CompactInodes is the bit of Attr.Flags that marks the root directory of a volume whose inode numbers are
// shown relative to the root's. The bit is that of ashlar.Linkable, which only files have.
const CompactInodes = ashlar.Linkable

// LabelTenant replaces the label of an NFS client record, because the client now calls from another address.
// It needs a Tenancy. Since 0.8.0. Answer: Empty.
//
//wire:message 720 change
type LabelTenant struct {
	Label string `wire:"TenantNameMax"`
	// Displaced says that another machine has taken over the client's name. The leader logs an event.
	Displaced bool
}

// FindHome asks for the directory that holds the first name of an inode. It fails as NotExist for the root of
// a volume, and if that name was removed. Since 0.8.0. Answer: Entry, without a lease.
//
//wire:message 721
type FindHome struct{ Inode ashlar.Inode }
