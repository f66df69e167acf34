// Package vault encrypts the passwords and keys that the masters store.
//
// The key is derived from the cluster secret. A rotation adds a new secret and keeps the old ones, because
// old metadata backups need them. Callers pass all of them as one byte string, which [Parse] decodes.
package vault

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
)

const (
	// listPrefix begins the text of several secrets. Each follows in hexadecimal, after a space.
	listPrefix = "ashlar-secrets-1"
	// currentMark precedes the current secret in that text.
	currentMark = "*"
)

// SecretsMax limits the secrets of a cluster, and so the number of its rotations.
const SecretsMax = 256

// Secrets are the secrets that a cluster has had.
type Secrets struct {
	All     [][]byte // oldest first; never empty
	Current []byte   // the one that encrypts and authenticates
}

// Parse decodes the result of [Secrets.Text]. Any other text is one secret.
func Parse(text []byte) Secrets {
	single := Secrets{All: [][]byte{text}, Current: text}
	rest, ok := bytes.CutPrefix(text, []byte(listPrefix))
	if !ok {
		return single
	}
	var s Secrets
	for field := range strings.FieldsSeq(string(rest)) {
		digits, current := strings.CutPrefix(field, currentMark)
		secret, err := hex.DecodeString(digits)
		if err != nil || len(secret) == 0 {
			return single
		}
		if s = s.With(secret); current {
			s.Current = secret
		}
	}
	if len(s.All) < 2 || s.Current == nil {
		return single
	}
	return s
}

// Text returns the contents of a secret file. A cluster that was never rotated has its one secret there.
func (s Secrets) Text() []byte {
	if len(s.All) == 1 {
		return s.All[0]
	}
	text := []byte(listPrefix)
	for _, secret := range s.All {
		mark := ""
		if bytes.Equal(secret, s.Current) {
			mark = currentMark
		}
		text = fmt.Appendf(text, " %s%x", mark, secret)
	}
	return text
}

// First returns the secret with which the cluster was created. It never changes.
func (s Secrets) First() []byte { return s.All[0] }

// Index returns the position of a secret in All, or -1.
func (s Secrets) Index(secret []byte) int {
	return slices.IndexFunc(s.All, func(have []byte) bool { return bytes.Equal(have, secret) })
}

// With returns s with the given secrets added. The current secret stays.
func (s Secrets) With(secrets ...[]byte) Secrets {
	for _, secret := range secrets {
		if len(secret) > 0 && s.Index(secret) < 0 {
			s.All = append(slices.Clip(s.All), secret)
		}
	}
	return s
}
