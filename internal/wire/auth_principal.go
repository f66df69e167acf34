package wire

import (
	"crypto/sha256"
	"encoding/hex"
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

// PrincipalKind is what the other side of a connection has shown.
type PrincipalKind uint8

// The kinds of principals.
const (
	PrincipalSecret         PrincipalKind = iota // the cluster's secret
	PrincipalNode                                // a node's certificate
	PrincipalKey                                 // a client's
	PrincipalToken                               // a token, which is good only for Join and GetJoinRules
	PrincipalSuccessor                           // a server of a cluster that has replaced the client's cluster
	PrincipalPredecessorKey                      // a client key of a replaced cluster, which can only send Recertify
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

// provisionMark encodes Rights.Provision as the last entry of the volumes.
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

// Principal is the identity that a certificate states. The zero Principal has the cluster secret.
type Principal struct {
	Kind PrincipalKind
	ID   KeyID
	Name string
	Rights
	// Authority is the certificate of the CA that has verified the principal. It is not coded.
	Authority []byte
	// Provisional is the ID of a node's own key if another node has vouched for it. ID is then the
	// voucher's. It is not coded.
	Provisional KeyID
}

// Administers tells whether the principal may do everything.
func (h *Principal) Administers() bool {
	return h.Kind == PrincipalSecret || h.Kind == PrincipalNode || h.Kind == PrincipalKey && h.Admin
}

// String returns the name by which administrators know the principal: "secret",
// "node:n1", "token", or that of a key.
func (h Principal) String() string {
	switch h.Kind {
	case PrincipalSecret:
		return "secret"
	case PrincipalNode:
		return "node:" + h.Name
	case PrincipalToken:
		return "token"
	}
	return h.Name
}

func (h *Principal) Fields(c *Codec) {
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

// Grant lets one key use one layer at chunkservers. Masters make it and chunkservers judge
// it (internal/transport/trust); a client hands it on as it is. Those who administer need none.
//
// Grants follow the last field of a frame's body, one for each layer that the message names,
// unless all are empty. So they are in no record, and in no message of a release without keys.
type Grant string

// grantMax is the longest grant, in bytes.
const grantMax = 64

// eachGrant calls f for the grants of a message, in their order on the wire.
func eachGrant(m Message, f func(*Grant)) {
	switch m := m.(type) {
	case *Read:
		f(&m.Grant)
	case *Write:
		f(&m.Grant)
	case *Sync:
		f(&m.Grant)
	case *SyncBatch:
		f(&m.Grant)
	case *ReadDirect:
		f(&m.Grant)
	case *Runs:
		f(&m.Grant)
		f(&m.ThanGrant)
	case *CopyRange:
		f(&m.Grant)
		f(&m.Source.Grant)
	default:
		EachObject(m, func(o *Object, _ *ashlar.Attr) { f(&o.Grant) })
	}
}

// EachObject calls f for the objects in an answer of the masters, each with the attributes of
// its file: nil for one that a journal has made.
func EachObject(reply Message, f func(*Object, *ashlar.Attr)) {
	switch m := reply.(type) {
	case *Entry:
		f(&m.Object, &m.Attr)
	case *ReserveReply:
		f(&m.Entry.Object, &m.Entry.Attr)
	case *LockReply:
		for i := range m.Entries {
			f(&m.Entries[i].Object, &m.Entries[i].Attr)
		}
	case *ReaddirReply:
		for i := range m.Entries {
			f(&m.Entries[i].Object, &m.Entries[i].Attr)
		}
	case *JournalReply:
		for i := range m.Results {
			f(&m.Results[i].Object, nil)
		}
	}
}

func hasGrants(m Message) (has bool) {
	eachGrant(m, func(g *Grant) { has = has || *g != "" })
	return has
}

// codeGrants codes what follows the fields of a message.
func codeGrants(c *Codec, m Message) {
	left := len(c.b)
	if c.err != nil || c.reading && left == 0 || !c.reading && !hasGrants(m) {
		return
	}
	eachGrant(m, func(g *Grant) { Text(c, (*string)(g), grantMax) })
	if !hasGrants(m) {
		c.Fail("the encoded message has %d unexpected bytes after its last field", left)
	}
}

const (
	// ImageTargetDocuments starts the names of the records image-target/POOL/IMAGE/.
	ImageTargetDocuments = "image-target/"
	// PublishedDirectoryDocuments starts the names of the records export-published/VOLUME:/PATH//CLIENT/.
	PublishedDirectoryDocuments = "export-published/"

	targetSecretMax = 320 // bytes, with the nonce and the tag
)

// CryptTargetSecret has the leader encrypt or decrypt the CHAP secret of an image's target, because a
// provisioning key lacks the cluster secret. Answer: Secret.
//
//wire:message 1450
type CryptTargetSecret struct {
	Record  string `wire:"DocumentNameMax"` // the ciphertext is valid only for the record with this name
	Decrypt bool
	Text    []byte `wire:"targetSecretMax"`
}

// GetImageOwner asks for the holder of an image's lock. Answer: ListLocksReply, with at most one lock.
//
//wire:message 1451
type GetImageOwner struct {
	UUID string `wire:"LockNameMax"`
}

// An image's UUID has 36 characters, of which the last 8 are its tag.
const (
	uuidLength   = 36
	uuidTagStart = 28
)

// TagImageUUID replaces the end of a random UUID with a hash of its start and of the pool's name.
// Locks and gateways identify an image by its UUID alone. The tag shows that a UUID does not belong
// to an image of another pool, even a deleted one.
func TagImageUUID(uuid, pool string) string {
	sum := sha256.Sum256([]byte(uuid[:uuidTagStart] + pool))
	return uuid[:uuidTagStart] + hex.EncodeToString(sum[:4])
}

// ImageUUIDHasTag reports whether TagImageUUID has made a UUID for a pool.
func ImageUUIDHasTag(uuid, pool string) bool {
	return len(uuid) == uuidLength && TagImageUUID(uuid, pool) == uuid
}
