package key

import "encoding/binary"

// The kinds for replacing credentials, in partition 0, since 0.16.0.
const (
	KindRetireSecret Kind = 0xf0 // present while the leader is to retire the cluster secret
	KindRenewal      Kind = 0xf1 // key of a client or node -> its progress in a rotation
)

// RetireSecret is present if the secret is only needed until all nodes have certificates.
func RetireSecret() []byte { return make0(KindRetireSecret, 0) }

// Renewal says that a key has a certificate from the new CA of a rotation.
func Renewal(id uint64) []byte { return binary.BigEndian.AppendUint64(make0(KindRenewal, 8), id) }
