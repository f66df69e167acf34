package state

import (
	"context"
	"net/netip"
	"slices"

	"github.com/ashlarfs/ashlar"
)

const (
	// SMBNodesDocument holds the addresses of the CTDB nodes. It is part of admin.SMB.
	SMBNodesDocument = "smb/nodes"
	// smbHeadPrefix starts the names of the documents smbhead/GATEWAY, each of which holds an SMBHead.
	smbHeadPrefix = "smbhead/"
)

// AddSMBNode puts the address of a gateway at the end of SMB.Nodes, unless it is there.
func AddSMBNode(ctx context.Context, docs ashlar.DocumentStore, addr netip.Addr) error {
	return Change(ctx, docs, SMBNodesDocument, func(all *[]netip.Addr) {
		if !slices.Contains(*all, addr) {
			*all = append(*all, addr)
		}
	})
}

// SMBHead is what a gateway that is to serve SMB has said last.
type SMBHead struct {
	Gateway string `json:"gateway"`
	Serves  bool   `json:"serves"`
	// Problem is why it does not, or what it lacks though it does. One that starts has none.
	Problem string `json:"problem"`
	// Accounts has the numbers that its machine has for SMB.Users.
	Accounts map[string]uint32 `json:"accounts"`
	// Edition is that of the SMB that is in force there.
	Edition string `json:"edition"`
}

// PutSMBHead keeps what a gateway says.
func PutSMBHead(ctx context.Context, docs ashlar.DocumentStore, h SMBHead) error {
	return Change(ctx, docs, smbHeadPrefix+h.Gateway, func(d *SMBHead) { *d = h })
}

// RemoveSMBHead forgets it. It fails with ashlar.NotExist.
func RemoveSMBHead(ctx context.Context, docs ashlar.DocumentStore, gateway string) error {
	return Remove(ctx, docs, "remove head", smbHeadPrefix, gateway)
}

// ReadSMBHeads lists what gateways have said, by their names.
func ReadSMBHeads(ctx context.Context, docs ashlar.DocumentReader) ([]SMBHead, error) {
	return ReadAll[SMBHead](ctx, docs, smbHeadPrefix)
}
