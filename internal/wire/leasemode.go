package wire

import "fmt"

// LeaseMode determines which data a client may cache or buffer for an inode without contacting the
// masters. The numeric values are part of the network protocol.
type LeaseMode uint8

// The lease modes. Each mode includes the rights of the previous modes.
const (
	// LeaseNone means that the client holds no lease.
	LeaseNone LeaseMode = iota
	// LeaseShared lets the client cache data, attributes and directory entries. No other client can
	// change them until the lease is returned.
	LeaseShared
	// LeaseExclusive also lets the client buffer writes, size and timestamps of a regular file. No
	// other client can read or change them until the lease is returned.
	LeaseExclusive
)

// String returns the name of the mode.
func (m LeaseMode) String() string {
	switch m {
	case LeaseNone:
		return "none"
	case LeaseShared:
		return "shared"
	case LeaseExclusive:
		return "exclusive"
	}
	return fmt.Sprintf("lease mode %d", uint8(m))
}
