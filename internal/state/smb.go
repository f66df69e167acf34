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
	// smbGatewayPrefix starts the names of the documents smbhead/GATEWAY, each of which holds an SMBGateway.
	smbGatewayPrefix = "smbhead/"
)

// AddSMBNode appends those addresses of gateways to SMBNodesDocument that are not in it yet.
func AddSMBNode(ctx context.Context, docs ashlar.DocumentStore, addrs ...netip.Addr) error {
	return Change(ctx, docs, SMBNodesDocument, func(all *[]netip.Addr) {
		for _, addr := range addrs {
			if !slices.Contains(*all, addr) {
				*all = append(*all, addr)
			}
		}
	})
}

// ReadSMBNodes returns the content of SMBNodesDocument.
func ReadSMBNodes(ctx context.Context, docs ashlar.DocumentReader) (nodes []netip.Addr, err error) {
	d, err := Find(ctx, docs, SMBNodesDocument)
	if err == nil && d.Version != 0 {
		err = Decode(d, &nodes)
	}
	return nodes, err
}

// SMBGateway is the latest report of a gateway that is configured to serve SMB.
type SMBGateway struct {
	Gateway string `json:"gateway"`
	Serves  bool   `json:"serves"`
	// Problem says why the gateway does not serve, or what it lacks. It is empty during the start.
	Problem string `json:"problem"`
	// Accounts maps the SMB users to their user IDs on the gateway's machine.
	Accounts map[string]uint32 `json:"accounts"`
	// Edition is the admin.SMB.Edition that the gateway has applied.
	Edition string `json:"edition"`
	// SambaVersion is the version that is installed on the gateway's machine. It is empty if it is unknown.
	SambaVersion string `json:"samba_version,omitempty"`
}

// PutSMBGateway writes the report of a gateway.
func PutSMBGateway(ctx context.Context, docs ashlar.DocumentStore, h SMBGateway) error {
	return Change(ctx, docs, smbGatewayPrefix+h.Gateway, func(d *SMBGateway) { *d = h })
}

// RemoveSMBGateway deletes the report of a gateway. It fails with ashlar.NotExist.
func RemoveSMBGateway(ctx context.Context, docs ashlar.DocumentStore, gateway string) error {
	return Remove(ctx, docs, "remove SMB gateway", smbGatewayPrefix, gateway)
}

// ReadSMBGateways lists the reports by gateway.
func ReadSMBGateways(ctx context.Context, docs ashlar.DocumentReader) ([]SMBGateway, error) {
	return ReadAll[SMBGateway](ctx, docs, smbGatewayPrefix)
}
