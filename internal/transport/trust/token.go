package trust

import (
	"encoding/base32"
	"errors"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/textenc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A token as people copy it is tokenPrefix and then, in base 32, a wire.Token and its CRC-32.
const tokenPrefix = "ashlar1-"

var (
	tokenEncoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)
	errToken      = refused("the join token has expired, or the node that created it has restarted; create a new one with `ashlar node token`")
)

// FormatToken returns the text of a token.
func FormatToken(t *wire.Token) (string, error) {
	b, err := encodeSummed(t)
	return tokenPrefix + tokenEncoding.EncodeToString(b), err
}

// cutToken returns what follows the prefix, without what copying has added.
func cutToken(s string) (string, bool) {
	s = strings.Join(strings.Fields(textenc.Decode(s)), "")
	return strings.CutPrefix(strings.ToLower(s), tokenPrefix)
}

// IsToken tells whether a text begins as a token does.
func IsToken(s string) bool {
	_, ok := cutToken(s)
	return ok
}

// ParseToken reads the text of a token, in any case and broken into lines or not.
func ParseToken(s string) (*wire.Token, error) {
	s, ok := cutToken(s)
	if !ok {
		return nil, ashlar.E("token", ashlar.Invalid, "", errors.New("a join token must start with "+tokenPrefix))
	}
	t := new(wire.Token)
	if b, err := tokenEncoding.DecodeString(s); err != nil || !decodeSummed(b, t) {
		return nil, ashlar.E("token", ashlar.Invalid, "", errors.New("the join token is truncated or mistyped; copy it again"))
	}
	return t, nil
}

func tokenRealm(t *wire.Token) (*realm, wire.KeyID) {
	id := IDOf(derive(t.Secret[:], "ashlar token name 1"))
	return sharedRealm(protocolToken+id.String(), t.Secret[:], wire.Principal{Kind: wire.PrincipalToken, ID: id}), id
}

// TokenKeyRing returns the key ring of who has nothing but a token.
func TokenKeyRing(t *wire.Token) *KeyRing {
	r := NewKeyRing(nil, nil)
	shared, _ := tokenRealm(t)
	r.update(func(c *contents) { c.shared = shared })
	return r
}

// Invite lets the holder of a token in, with the ID that it returns, until end is called.
func (r *KeyRing) Invite(t *wire.Token) (id wire.KeyID, end func()) {
	m, id := tokenRealm(t)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tokens[m.protocol] = m
	return id, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.tokens, m.protocol)
	}
}

// token returns the realm of an invited token that is offered first, nil if there is none.
func (r *KeyRing) token(offered []string) *realm {
	if len(offered) == 0 {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.tokens[offered[0]]
}
