package trust

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
)

// KeyFile is where a client keeps the text of its key.
type KeyFile interface {
	Read() ([]byte, error)
	// Write replaces the text durably.
	Write(text []byte) error
}

// source is the file from which a client's key ring takes its credentials.
type source struct {
	nodeFile string
	keyFile  KeyFile

	mu   sync.Mutex // held while the file is read or written
	last []byte     // the text that was read or written last
}

// OpenKeyRing returns the key ring of a client, which has any of the secret, the text of a key, and the file
// of a node on its machine. The node's file is skipped while it cannot be read, because a node gets it
// some time after its start. keyFile may be nil.
func OpenKeyRing(secret, key []byte, keyFile KeyFile, nodeFile string) (*KeyRing, error) {
	r := NewKeyRing(secret, nil)
	if len(key) == 0 {
		r.source.nodeFile = nodeFile
		return r, nil
	}
	s, err := ParseStored(key)
	if err != nil {
		return nil, ashlar.E("read key", ashlar.Invalid, "", err)
	}
	r.Restore(s)
	r.source.keyFile, r.source.last = keyFile, key
	r.Reload() // the caller may have read the key before a rotation
	return r, nil
}

// FollowsNode reports whether the key ring has the credentials of a node in another process.
func (r *KeyRing) FollowsNode() bool { return r.source.nodeFile != "" }

// Reload takes the credentials that another process has written to the key ring's file. It reports whether
// the file had any. It ignores a different key, because a process never changes its rights.
func (r *KeyRing) Reload() bool {
	if !r.FollowsNode() && r.source.keyFile == nil {
		return false
	}
	r.source.mu.Lock()
	defer r.source.mu.Unlock()
	var text []byte // after an error, the key ring keeps what it has
	if r.FollowsNode() {
		text, _ = os.ReadFile(r.source.nodeFile)
	} else {
		text, _ = r.source.keyFile.Read()
	}
	if bytes.Equal(text, r.source.last) {
		return false
	}
	s, err := ParseStored(text)
	if err != nil || !r.FollowsNode() && !s.Credentials[0].sameKey(r.Credential()) {
		return false
	}
	r.source.last = text
	if !r.FollowsNode() && r.Trust().Version > s.Trust.Version { // the leader's settings are newer than a key file's
		s.Trust = r.Trust()
	}
	r.Restore(s)
	return true
}

var errNoKeyFile = errors.New("the program has its key from no client file")

// SaveKey writes a client's certificate and the revoked nodes to its key file, unless the file has them.
func (r *KeyRing) SaveKey() error {
	r.source.mu.Lock()
	defer r.source.mu.Unlock()
	c, revoked := r.Credential(), r.Trust().Revoked
	old, err := ParseStored(r.source.last)
	switch {
	case err != nil: // the key ring was not opened from a text
		return errNoKeyFile
	case !c.sameKey(old.Credentials[0]): // the key of a predecessor gets a certificate at each start
		return nil
	case c.Of(old.Credentials[0].Authority()) && slices.Equal(revoked, old.Trust.Revoked):
		return nil
	case r.source.keyFile == nil:
		return errNoKeyFile
	}
	current, err := r.source.keyFile.Read()
	if err != nil {
		return err
	}
	if now, _, err := Parse(current); err != nil || !now.sameKey(c) {
		return errors.New("the client file now has another key")
	}
	text, err := c.Text(revocations(revoked))
	if err == nil {
		err = r.source.keyFile.Write(text)
	}
	if err == nil {
		r.source.last = text
	}
	return err
}

// StoredAuthority returns the CA of the certificate that a client would have after a restart.
func (r *KeyRing) StoredAuthority() []byte {
	r.source.mu.Lock()
	defer r.source.mu.Unlock()
	stored, _, err := Parse(r.source.last)
	if err != nil {
		return nil
	}
	if c := r.Credential(); !c.sameKey(stored) { // see SaveKey
		return c.Authority()
	}
	return stored.Authority()
}
