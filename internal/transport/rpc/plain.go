package rpc

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// plain is the sealer of the protocol of programs that know no TLS: both sides prove the
// secret, and frames follow as they are. It is spoken until the secret is retired.
type plain struct{}

func (plain) seal(o *output, heads, payload []byte) error {
	o.bytes = append(o.bytes, heads...)
	o.borrow(payload)
	return nil
}

// transcript is what both proofs cover: everything both sides said. The
// bodies are hashed with their lengths, the preface is a constant.
type transcript struct {
	hello []byte // body of Hello
	reply []byte // body of HelloReply without its proof
}

func (t *transcript) proof(secret []byte, label string) (out [wire.ProofSize]byte) {
	h := hmac.New(sha256.New, deriveKey(secret, labelHandshake))
	for _, b := range [][]byte{[]byte(label), t.hello, t.reply} {
		var n [8]byte
		binary.LittleEndian.PutUint64(n[:], uint64(len(b)))
		h.Write(n[:])
		h.Write(b)
	}
	h.Sum(out[:0])
	return out
}

// connectPlain does the connecting side's handshake.
func connectPlain(l *link, id *Identity) (*Peer, error) {
	hello := id.hello()
	_, _ = rand.Read(hello.Nonce[:]) // never fails
	if err := sendHandshake(l, []byte(wire.Preface), &hello); err != nil {
		return nil, err
	}
	var reply wire.HelloReply
	body, err := receiveHandshake(l, &reply)
	if err != nil {
		return nil, err
	}
	helloBody, err := wire.Encode(nil, &hello)
	if err != nil {
		return nil, err
	}
	t := transcript{hello: helloBody, reply: body[:len(body)-wire.ProofSize]}
	if want := t.proof(id.Secret, labelAccepting); !hmac.Equal(want[:], reply.Proof[:]) {
		return nil, refuse(l, denied("the server has a different cluster secret than the client"))
	}
	if err := checkReply(id, &reply); err != nil {
		return nil, refuse(l, err)
	}
	return l.server(&reply, wire.Holder{}), sendHandshake(l, nil, &wire.HelloProof{Proof: t.proof(id.Secret, labelDialing)})
}

// errDowngrade is for who was made to believe that this server knows no TLS, or has met its
// predecessor. The proofs cover wire.FeatureTLS: nobody in between can take it out.
var errDowngrade = ashlar.E("handshake", ashlar.Unreachable, "", errors.New("both sides support TLS, so a connection without TLS is not allowed"))

// acceptPlain does the accepting side's handshake.
func acceptPlain(l *link, id *Identity) (*Peer, error) {
	var preface [len(wire.Preface)]byte
	if _, err := io.ReadFull(l, preface[:]); err != nil {
		return nil, err
	}
	if string(preface[:]) != wire.Preface {
		return nil, ashlar.E("handshake", ashlar.Version, "", errors.New("this port accepts only the Ashlar protocol"))
	}
	var hello wire.Hello
	body, err := receiveHandshake(l, &hello)
	if err != nil {
		return nil, err
	}
	peer, reply, err := l.client(id, &hello, wire.Holder{})
	switch {
	case err != nil:
		return nil, err
	case hello.Features&wire.FeatureTLS != 0:
		return nil, errDowngrade
	case len(id.Secret) == 0:
		return nil, denied("the server has no cluster secret")
	}
	_, _ = rand.Read(reply.Nonce[:]) // never fails
	b, err := wire.Encode(nil, reply)
	if err != nil {
		return nil, err
	}
	t := transcript{hello: body, reply: b[:len(b)-wire.ProofSize]}
	reply.Proof = t.proof(id.Secret, labelAccepting)
	if err := sendHandshake(l, nil, reply); err != nil {
		return nil, err
	}
	var proof wire.HelloProof
	if _, err := receiveHandshake(l, &proof); err != nil {
		return nil, err
	}
	if want := t.proof(id.Secret, labelDialing); !hmac.Equal(want[:], proof.Proof[:]) {
		return nil, denied("the client does not have this cluster's secret")
	}
	return peer, nil
}
