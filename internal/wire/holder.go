package wire

import (
	"fmt"
	"math"
	"net/netip"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// Limits of what a certificate says.
const (
	// KeyVolumesMax is the most volumes that a key names.
	KeyVolumesMax = 256
	// KeyRangesMax is the most address ranges that a key names.
	KeyRangesMax = 64
)

// KeyID names a key pair, and so all certificates for it. It is the beginning of the
// SHA-256 of the public key.
type KeyID uint64

// String returns 16 hexadecimal digits.
func (id KeyID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

// HolderKind is what the other side of a connection has shown.
type HolderKind uint8

// The kinds of holders.
const (
	HolderSecret         HolderKind = iota // the cluster's secret
	HolderNode                             // a node's certificate
	HolderKey                              // a client's
	HolderToken                            // a token, which is good only for Join and GetJoinRules
	HolderSuccessor                        // a server of a cluster that has replaced the client's cluster
	HolderPredecessorKey                   // a client key of a replaced cluster, which can only send Recertify
)

// Rights are what a key may do.
type Rights struct {
	Admin    bool // everything
	ReadOnly bool
	Squash   bool              // its root is nobody
	Encrypt  bool              // its data connections are encrypted
	Volumes  []ashlar.VolumeID // none for all
	From     []netip.Prefix    // none for anywhere
	// Provision lets the key manage the images, their targets and the directory quotas in Volumes.
	Provision bool
}

// Provisions reports whether the key has a valid right to provision.
func (r *Rights) Provisions() bool {
	return r.Provision && len(r.Volumes) > 0 && !r.ReadOnly && !r.Squash
}

// provisionMark encodes Rights.Provision as the last entry of the volumes. An older release takes it
// for a deleted volume, and so gives the key only ordinary access to the other entries.
const provisionMark ashlar.VolumeID = math.MaxUint32

func (r *Rights) codeVolumes(c *Codec) {
	if !c.reading && r.Provision {
		marked := append(slices.Clone(r.Volumes), provisionMark)
		U32s(c, &marked, KeyVolumesMax)
		return
	}
	if U32s(c, &r.Volumes, KeyVolumesMax); c.reading {
		last := len(r.Volumes) - 1
		if r.Provision = last > 0 && r.Volumes[last] == provisionMark; r.Provision { // an empty list would allow all volumes
			r.Volumes = r.Volumes[:last]
		}
	}
}

// Holder is who has a certificate, as that says. The zero Holder has the secret.
type Holder struct {
	Kind HolderKind
	ID   KeyID
	Name string
	Rights
	// Authority is the certificate of the CA that has verified the holder. It is not coded.
	Authority []byte
	// Provisional is the ID of a node's own key if another node has vouched for it. ID is then the
	// voucher's. It is not coded.
	Provisional KeyID
}

// Administers tells whether the holder may do everything.
func (h *Holder) Administers() bool {
	return h.Kind == HolderSecret || h.Kind == HolderNode || h.Kind == HolderKey && h.Admin
}

// String returns the name by which administrators know the holder: "secret",
// "node:n1", "token", or that of a key.
func (h Holder) String() string {
	switch h.Kind {
	case HolderSecret:
		return "secret"
	case HolderNode:
		return "node:" + h.Name
	case HolderToken:
		return "token"
	}
	return h.Name
}

// Fields codes a holder.
func (h *Holder) Fields(c *Codec) {
	U8(c, &h.Kind)
	U64(c, &h.ID)
	Text(c, &h.Name, ashlar.NameMax)
	Bool(c, &h.Admin)
	Bool(c, &h.ReadOnly)
	Bool(c, &h.Squash)
	Bool(c, &h.Encrypt)
	h.codeVolumes(c)
	List(c, &h.From, KeyRangesMax, codePrefix)
}

// codePrefix codes an address range as a blob: 4 or 16 bytes of address, and the length.
func codePrefix(c *Codec, p *netip.Prefix) {
	b, _ := p.MarshalBinary() // never fails
	Blob(c, &b, 16+1)
	if !c.reading || c.err != nil {
		return
	}
	if err := p.UnmarshalBinary(b); err != nil || uint8(p.Bits()) != b[len(b)-1] {
		c.Fail("invalid address range %x", b)
	}
}
