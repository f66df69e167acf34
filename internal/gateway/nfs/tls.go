package nfs

import (
	"crypto/tls"
	"slices"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// TLS is what a gateway shows to clients that ask for it (RFC 9289), and whom it believes.
type TLS struct {
	// KeyRing knows the cluster's keys, and has the node's certificate. Without one there is no TLS.
	KeyRing *trust.KeyRing
	// CertificateFile and KeyFile, unless "", are shown in place of the node's. They are read for each connection.
	CertificateFile, KeyFile string
	// IdentifyPredecessorKey, unless nil, identifies a certificate that the cluster's CA has not signed.
	IdentifyPredecessorKey func(certificate []byte) (wire.Principal, error)
	// KeyUsed, unless nil, is called for each request whose key is accepted.
	KeyUsed func(wire.KeyID)
}

func (s *Server) Certificate() *tls.Certificate {
	switch {
	case s.tls.KeyRing == nil:
		return nil
	case s.tls.CertificateFile == "":
		return s.tls.KeyRing.Certificate()
	}
	c, err := tls.LoadX509KeyPair(s.tls.CertificateFile, s.tls.KeyFile)
	if err != nil {
		s.log.Warn("nfs: cannot load the TLS certificate; TLS connections are refused", "err", err, "next", "check the files that nfs_certificate and nfs_key in [gateway] point to")
		return nil
	}
	return &c
}

// Identify implements oncrpc.Securer. Whether the key is good is asked at each call.
func (s *Server) Identify(chain [][]byte) (any, error) {
	h, err := s.tls.KeyRing.Principal(chain)
	if err != nil && len(chain) > 0 && s.tls.IdentifyPredecessorKey != nil {
		h, err = s.tls.IdentifyPredecessorKey(chain[0])
	}
	return &h, err
}

// key returns the one that the client has shown, nil if none.
func (c *request) key() *wire.Principal {
	h, _ := c.call.Conn.Peer.(*wire.Principal)
	return h
}

// keyRefused tells whether the client's key was revoked, or is not for where it is.
func (c *request) keyRefused() bool {
	if c.key() == nil {
		return false
	}
	err := c.s.tls.KeyRing.Admits(c.key(), c.call.Conn.Remote.String())
	if err != nil {
		c.s.log.Info("nfs: rejected a client's TLS key", "client", c.call.Conn.Remote, "err", err)
	} else if c.s.tls.KeyUsed != nil {
		c.s.tls.KeyUsed(c.key().ID)
	}
	return err != nil
}

// carries tells whether the call's connection is good for an export that has a rule for the client.
func (c *request) carries(x *export, r *admin.ExportRule) bool {
	switch key := c.key(); {
	case key != nil:
		return r.TakesXprtsec(admin.XprtsecMTLS) && (len(key.Volumes) == 0 || slices.Contains(key.Volumes, x.volume))
	case c.call.Conn.TLS:
		return r.TakesXprtsec(admin.XprtsecTLS)
	}
	return r.TakesXprtsec(admin.XprtsecNone)
}

// transport tells apart connections in the clear (""), in TLS, and of each key. To clients of NFS 4 each is a server of
// its own: nothing that was opened or locked by one can be reached by another.
func (c *request) transport() string {
	switch {
	case c.key() != nil:
		return "+" + c.key().ID.String()
	case c.call.Conn.TLS:
		return "+tls"
	}
	return ""
}
