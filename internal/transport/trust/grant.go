package trust

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A grant is
//
//	+-----+-------+------------------------------------------------------------+
//	| gen | write | HMAC-SHA256(GrantKey, 'g', key, layer, gen, write), its    |
//	| u64 | u8    | first 16 bytes                                             |
//	+-----+-------+------------------------------------------------------------+
const (
	grantTerms = 8 + 1
	grantSize  = grantTerms + 16
)

// What is signed under Trust.GrantKey begins with one of these.
const (
	signsGrant   = 'g'
	signsTickets = 't'
)

// Terms are what a grant says of a layer.
type Terms struct {
	// Gen is the latest generation that requests may name: a chunkserver takes that for the
	// masters' word that a cut is done (I-10).
	Gen   ashlar.Generation
	Write bool
}

// Grant returns a grant for a key, "" while the masters have not been heard of.
func (r *KeyRing) Grant(to wire.KeyID, layer ashlar.LayerID, t Terms) wire.Grant {
	return grant(r.Trust().GrantKey, to, layer, t)
}

func grant(key []byte, to wire.KeyID, layer ashlar.LayerID, t Terms) wire.Grant {
	b := binary.LittleEndian.AppendUint64(make([]byte, 0, 8+grantSize), uint64(layer))
	b = append(binary.LittleEndian.AppendUint64(b, uint64(t.Gen)), 0)
	if t.Write {
		b[len(b)-1] = 1
	}
	mac, err := sign(key, signsGrant, to, b)
	if err != nil {
		return ""
	}
	return wire.Grant(append(b[8:], mac[:grantSize-grantTerms]...))
}

// grantCache has recently computed grants, because a chunkserver checks one for each request.
type grantCache [256]atomic.Pointer[cachedGrant]

type cachedGrant struct {
	grantInputs
	grant wire.Grant
}

// grantInputs is everything that a grant depends on.
type grantInputs struct {
	trust *wire.Trust
	to    wire.KeyID
	layer ashlar.LayerID
	terms Terms
}

// Errors of Granted.
var (
	ErrNoGrant = errors.New("the request has no access grant")
	// ErrGrantSignature also results from a grant that was valid before a rotation.
	ErrGrantSignature = errors.New("the access grant is not for this key and data, or its signing key has been replaced")
)

// Granted returns the terms of a grant, if it is for this key and layer.
func (r *KeyRing) Granted(to wire.KeyID, layer ashlar.LayerID, g wire.Grant) (Terms, error) {
	if len(g) != grantSize {
		return Terms{}, ErrNoGrant
	}
	t := Terms{Gen: ashlar.Generation(binary.LittleEndian.Uint64([]byte(g))), Write: g[8] == 1}
	in := grantInputs{r.Trust(), to, layer, t}
	slot := &r.grants[(uint64(to)+uint64(layer))%uint64(len(r.grants))]
	want := slot.Load()
	if want == nil || want.grantInputs != in {
		want = &cachedGrant{in, grant(in.trust.GrantKey, to, layer, t)}
		slot.Store(want)
	}
	if hmac.Equal([]byte(g), []byte(want.grant)) || hmac.Equal([]byte(g), []byte(grant(in.trust.OtherGrantKey, to, layer, t))) {
		return t, nil
	}
	return Terms{}, ErrGrantSignature
}

// TicketSecrets returns what the tickets of a key's sessions are signed with, in place of the cluster's
// secret: they are of no use to another key, and the secret makes none. The first signs new tickets.
// During a rotation, a second is valid too.
func (r *KeyRing) TicketSecrets(of wire.KeyID) ([][]byte, error) {
	t := r.Trust()
	current, err := sign(t.GrantKey, signsTickets, of, nil)
	if other, otherErr := sign(t.OtherGrantKey, signsTickets, of, nil); otherErr == nil {
		return [][]byte{current, other}, err
	}
	return [][]byte{current}, err
}

func sign(secret []byte, what byte, id wire.KeyID, b []byte) ([]byte, error) {
	if len(secret) == 0 {
		return nil, ashlar.E("grant", ashlar.NotReady, "", errors.New("the node cannot check access to data yet, because it has not contacted the masters"))
	}
	h := hmac.New(sha256.New, secret)
	h.Write(binary.LittleEndian.AppendUint64([]byte{what}, uint64(id)))
	h.Write(b)
	return h.Sum(nil), nil
}
