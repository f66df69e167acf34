package report

import "github.com/ashlarfs/ashlar"

// The states of a [StorageLocation].
const (
	LocationEncrypted = "encrypted" // dm-crypt is on every path to a drive
	LocationPlain     = "plain"     // a drive receives unencrypted data
	LocationLocked    = "locked"    // the encrypted file system is not mounted
	LocationUnknown   = "unknown"   // the drives cannot be found, or the node does not respond
)

// The kinds of a [StorageLocation].
const (
	LocationData    = "data"    // the data directory
	LocationSecret  = "secret"  // the file with the cluster secret
	LocationDisk    = "disk"    // the directory of a disk
	LocationCatalog = "catalog" // a directory for the catalogs of disks
	LocationSwap    = "swap"    // a swap device or swap file
	LocationNode    = "node"    // all locations of a node that has not reported them
)

// StorageLocation is a place where a node stores data, with its encryption at rest.
type StorageLocation struct {
	Node   string `json:"node"`           // name of the node
	Kind   string `json:"kind"`           // such as LocationDisk
	Path   string `json:"path,omitempty"` // on that node
	State  string `json:"state"`          // such as LocationEncrypted
	Detail string `json:"detail"`         // the devices, or the reason for the state
}

// String describes the location and its state in one sentence.
func (l StorageLocation) String() string {
	if l.Kind == LocationNode {
		return ashlar.Printable("the encryption of node " + l.Node + " is unknown: " + l.Detail)
	}
	name := "the " + l.Kind + " directory " + l.Path
	switch l.Kind {
	case LocationSecret:
		name = "the secret file " + l.Path
	case LocationSwap:
		name = "the swap space " + l.Path
	}
	if l.Node != "" {
		name += " on " + l.Node
	}
	switch l.State {
	case LocationPlain:
		return ashlar.Printable(name + " is not encrypted: " + l.Detail)
	case LocationUnknown:
		return ashlar.Printable("the encryption of " + name + " is unknown: " + l.Detail)
	}
	return ashlar.Printable(name + " is " + l.State + ": " + l.Detail)
}
