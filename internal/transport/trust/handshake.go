package trust

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net"
	"slices"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// Application protocols (RFC 7301) say by what two sides know each other. Who connects
// offers all that it has, and the two by which a server says that it has none of them.
const (
	protocolAuthority = "ashlar/authority/" // and its KeyID
	protocolSuccessor = "ashlar/successor/" // and the KeyID of the predecessor's authority
	protocolToken     = "ashlar/token/"     // and its KeyID
	protocolSecret    = "ashlar/secret"
	protocolNotYet    = "ashlar/not-yet"
	protocolUnknown   = "ashlar/unknown"
)

// realm is one way for two sides to know each other.
type realm struct {
	protocol    string
	certificate tls.Certificate
	// principal tells who has shown a certificate.
	principal func([]*x509.Certificate) (wire.Principal, error)
}

// derive returns the key for one use of a secret.
func derive(secret []byte, use string) []byte {
	key, err := hkdf.Key(sha256.New, secret, nil, use, sha256.Size)
	if err != nil {
		panic("trust: cannot derive a key: " + err.Error())
	}
	return key
}

// sharedRealm is that of those who know a secret: all have the key pair that follows from it.
func sharedRealm(protocol string, secret []byte, h wire.Principal) *realm {
	key := ed25519.NewKeyFromSeed(derive(secret, "ashlar tls key 1"))
	public := key.Public().(ed25519.PublicKey)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: beginning, NotAfter: never}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	if err != nil {
		panic("trust: cannot sign the handshake certificate: " + err.Error())
	}
	return &realm{
		protocol:    protocol,
		certificate: tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key},
		principal: func(chain []*x509.Certificate) (wire.Principal, error) {
			if !public.Equal(chain[0].PublicKey) {
				return h, refused("the peer does not have the same cluster %v", h)
			}
			return h, nil
		},
	}
}

// realms returns those that the key ring can show something in, the best first.
func (r *KeyRing) realms(withShared bool) (out []*realm) {
	now := r.now.Load()
	for _, c := range now.credentials {
		out = append(out, &c.realm)
	}
	if now.shared != nil && withShared {
		out = append(out, now.shared)
	}
	return out
}

func newConfig() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
		// Both sides have a VerifyConnection in place of the usual one, which reads the clock.
		InsecureSkipVerify: true, ClientAuth: tls.RequireAnyClientCert,
	}
}

// Client does the connecting side's handshake on c, and returns who the server is. One that
// does not speak TLS gives a tls.RecordHeaderError, or the connection's error.
func (r *KeyRing) Client(c net.Conn) (*tls.Conn, wire.Principal, error) {
	if r.FollowsNode() {
		r.Reload()
	}
	var (
		realms = r.realms(!r.Trust().SecretRetired)
		chosen *realm
		server wire.Principal
	)
	if len(realms) == 0 {
		return nil, server, refused("neither a key nor a cluster secret is configured")
	}
	conf := newConfig()
	for _, m := range realms {
		conf.NextProtos = append(conf.NextProtos, m.protocol)
	}
	conf.NextProtos = append(conf.NextProtos, protocolNotYet, protocolUnknown)
	conf.VerifyConnection = func(s tls.ConnectionState) (err error) {
		i := slices.IndexFunc(realms, func(m *realm) bool { return m.protocol == s.NegotiatedProtocol })
		switch {
		case i < 0 && r.Credential() == nil:
			return errToken
		case i < 0 && s.NegotiatedProtocol == protocolNotYet:
			return errNoCertificate
		case i < 0 && r.Reload():
			return errRenewed
		case i < 0:
			return refused("%w", ErrOtherCluster)
		}
		chosen = realms[i]
		if server, err = chosen.principal(s.PeerCertificates); err == nil && server.Kind == wire.PrincipalKey {
			return refused("the server is not a cluster node: it presented the client key %s", server.Name)
		}
		return err
	}
	// A client's certificate follows the server's Finished (RFC 8446 §4.4).
	conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &chosen.certificate, nil }
	t := tls.Client(c, conf)
	if err := t.Handshake(); err != nil {
		return nil, wire.Principal{}, err
	}
	return t, server, nil
}

// Server does the accepting side's handshake on c, and returns who has connected. That
// includes those whom Admits refuses, so that they can be told why.
func (r *KeyRing) Server(c net.Conn) (*tls.Conn, wire.Principal, error) {
	var client wire.Principal
	outer := newConfig()
	outer.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		m := r.choose(hello.SupportedProtos)
		conf := newConfig()
		conf.NextProtos, conf.Certificates = []string{m.protocol}, []tls.Certificate{m.certificate}
		conf.VerifyConnection = func(s tls.ConnectionState) (err error) {
			client, err = m.principal(s.PeerCertificates)
			return err
		}
		return conf, nil
	}
	t := tls.Server(c, outer)
	if err := t.Handshake(); err != nil {
		return nil, wire.Principal{}, err
	}
	return t, client, nil
}

// choose returns the best of the realms that were offered, or else one that lets nobody in.
func (r *KeyRing) choose(offered []string) *realm {
	for _, m := range r.realms(true) {
		if slices.Contains(offered, m.protocol) {
			return m
		}
	}
	if m := r.token(offered); m != nil {
		return m
	}
	m, err := r.predecessor(offered)
	if m != nil {
		return m
	}
	m = sharedRealm(protocolUnknown, make([]byte, sha256.Size), wire.Principal{})
	m.principal = func([]*x509.Certificate) (wire.Principal, error) {
		return wire.Principal{}, refused("the client presented no credentials that this cluster recognizes")
	}
	if r.Credential() == nil || err != nil {
		m.protocol = protocolNotYet
	}
	return m
}
