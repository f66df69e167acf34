package oncrpc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"time"
)

// handshakeMax is how long a client may take for the handshake of TLS.
const handshakeMax = 30 * time.Second

// startTLS answers a call of AUTH_TLS, and goes on in TLS if the server can (RFC 9289, 4.1).
func (r *reader) startTLS(call *Call, buf []byte) error {
	c := r.c
	var certificate *tls.Certificate
	h, is := r.s.handler.(Securer)
	if is && !c.TLS {
		certificate = h.Certificate()
	}
	if certificate == nil {
		c.refuse(buf, call.XID, denied(badCredentials))
		return nil
	}
	// Nothing that came in the clear may count as protected: neither what follows the call, nor what is under way.
	if r.in.Buffered() > 0 {
		return errors.New("the NFS client violated the protocol: it sent more data before the reply to its TLS request")
	}
	for range CallsMax {
		r.places <- struct{}{}
	}
	for range CallsMax {
		<-r.places
	}
	w := accepted(buf, call.XID, AuthNone, []byte("STARTTLS"))
	c.send(w.Bytes())

	var peer any
	t := tls.Server(c.c, &tls.Config{ // as section 5 has it
		MinVersion: tls.VersionTLS13, NextProtos: []string{"sunrpc"}, ClientAuth: tls.RequestClientCert,
		Certificates: []tls.Certificate{*certificate}, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
		VerifyPeerCertificate: func(chain [][]byte, _ [][]*x509.Certificate) (err error) {
			if len(chain) > 0 {
				peer, err = h.Identify(chain)
			}
			return err
		},
	})
	ctx, cancel := context.WithTimeout(r.ctx, handshakeMax)
	defer cancel()
	if err := t.HandshakeContext(ctx); err != nil {
		return err
	}
	c.TLS, c.Peer = true, peer
	r.in.Reset(t)
	c.out.use(t)
	return nil
}
