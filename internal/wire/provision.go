package wire

import (
	"crypto/sha256"
	"encoding/hex"
)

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
