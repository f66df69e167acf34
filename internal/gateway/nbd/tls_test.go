package nbd

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// authority makes certificates, as files too, for real clients.
type authority struct {
	t    testing.TB
	dir  string // ca-cert.pem
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	pool *x509.CertPool
}

func newAuthority(t testing.TB) *authority {
	a := &authority{t: t, dir: t.TempDir(), pool: x509.NewCertPool()}
	a.cert = &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test authority"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	a.key = a.newKey()
	a.cert = a.sign(a.cert, a.key)
	a.pool.AddCert(a.cert)
	a.write("ca-cert.pem", "CERTIFICATE", a.cert.Raw)
	return a
}

func (a *authority) newKey() *ecdsa.PrivateKey {
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	return k
}

func (a *authority) sign(c *x509.Certificate, key *ecdsa.PrivateKey) *x509.Certificate {
	der, err := x509.CreateCertificate(rand.Reader, c, a.cert, &key.PublicKey, a.key)
	if err != nil {
		a.t.Fatal(err)
	}
	signed, err := x509.ParseCertificate(der)
	if err != nil {
		a.t.Fatal(err)
	}
	return signed
}

func (a *authority) write(name, kind string, der []byte) {
	if err := os.WriteFile(filepath.Join(a.dir, name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
		a.t.Fatal(err)
	}
}

// issue makes a certificate for localhost, in ROLE-cert.pem and ROLE-key.pem.
func (a *authority) issue(role string) tls.Certificate {
	key := a.newKey()
	c := a.sign(&x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: "localhost"}, DNSNames: []string{"localhost"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, key)
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		a.t.Fatal(err)
	}
	a.write(role+"-cert.pem", "CERTIFICATE", c.Raw)
	a.write(role+"-key.pem", "PRIVATE KEY", der)
	return tls.Certificate{Certificate: [][]byte{c.Raw}, PrivateKey: key}
}

func (a *authority) client(certs ...tls.Certificate) *tls.Config {
	return &tls.Config{RootCAs: a.pool, ServerName: "localhost", Certificates: certs}
}

// secured is a server with TLS, which its clients must have certificates for.
func secured(t testing.TB, a *authority, required bool) string {
	path, _ := start(t, Config{
		Exports: []Export{newFile(t, 8<<20).export("disk", nil, nil)}, TLSRequired: required,
		TLS: &tls.Config{Certificates: []tls.Certificate{a.issue("server")}, ClientCAs: a.pool, ClientAuth: tls.RequireAndVerifyClientCert},
	})
	return path
}

// FORCEDTLS mode.
func TestRequiredTLSRefusesEverythingElse(t *testing.T) {
	a := newAuthority(t)
	path := secured(t, a, true)
	p := hello(t, path, 3)
	p.want(repErrTLSReqd, optList)
	p.want(repErrTLSReqd, optGo, str("disk"), uint16(0))
	p.want(repErrTLSReqd, 4711)
	p.want(repErrInvalid, optStartTLS, "x")
	p.want(repAck, optStartTLS)
	p.secure(a.client(a.issue("client")))
	p.want(repErrInvalid, optStartTLS) // "when TLS has already been negotiated"
	p.agree("disk")
	data := filled(5<<20, 7)
	p.must(cmdWrite, cmdFlagFUA, 0, uint32(len(data)), data)
	if got := p.must(cmdRead, 0, 0, uint32(len(data))); !bytes.Equal(got[8:], data) {
		t.Error("what came back differs")
	}
	p = hello(t, path, 3)
	p.want(repAck, optAbort)
	p = hello(t, path, 3)
	p.send(magicOption, optExportName, str("disk"))
	p.closed()
}

// SELECTIVETLS mode, and NBD_OPT_STARTTLS: the server forgets what was agreed on
// before.
func TestWhatWasAgreedBeforeTLSIsVoid(t *testing.T) {
	a := newAuthority(t)
	path := secured(t, a, false)
	open(t, path, "disk").must(cmdRead, 0, 0, 512)
	p := hello(t, path, 3)
	p.want(repAck, optStructuredReply)
	p.want(repAck, optStartTLS)
	p.secure(a.client(a.issue("client")))
	p.want(repErrInvalid, optSetMeta, str("disk"), uint32(0))
}

func TestClientWithoutACertificateIsRefused(t *testing.T) {
	a := newAuthority(t)
	p := hello(t, secured(t, a, true), 3)
	p.want(repAck, optStartTLS)
	p.secure(a.client()) // in TLS 1.3 the client is done before the server looks
	if _, err := p.Read(make([]byte, 1)); err == nil || isTimeout(err) {
		t.Errorf("the server goes on: %v", err)
	}
}

// Protocol downgrade attacks: what somebody put into the plain text after
// STARTTLS must not be taken for the client's.
func TestNothingSaidInPlainTextCountsUnderTLS(t *testing.T) {
	a := newAuthority(t)
	p := hello(t, secured(t, a, true), 3)
	p.send(magicOption, optStartTLS, uint32(0), magicOption, optList, uint32(0))
	p.read(replyHeader)
	p.closed()
}
