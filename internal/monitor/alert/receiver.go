package alert

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar/internal/sys/lazyregexp"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
)

// Kinds of receivers.
const (
	Mail      = "mail"
	Webhook   = "webhook"
	Program   = "program"
	Heartbeat = "heartbeat" // is told nothing but that alerts work
)

// ProgramsDir has the programs that may be receivers. It is in the directory of a node's configuration.
const ProgramsDir = "alert.d"

// CredentialMax is the most bytes of a URL, password or token.
const CredentialMax = 4096

// Receiver is where messages go.
type Receiver struct {
	ID   uint64 `json:"-"` // the version of its record
	Name string `json:"name"`
	Kind string `json:"kind"`
	// Critical: it is told no warnings. Moves: it is told of floating addresses that move, even if nothing is wrong.
	Critical bool `json:"critical,omitempty"`
	Moves    bool `json:"moves,omitempty"`

	// Server is host:port for mail, and scheme://host of a URL, whose rest is secret.
	Server string `json:"server,omitempty"`
	// Authorities are certificates in PEM that stand for the machine's own.
	Authorities string `json:"authorities,omitempty"`
	// Bundle is set if Authorities is stored below bundlePrefix.
	Bundle bool `json:"ca_bundle,omitempty"`
	// Encrypted is Credentials in JSON, encrypted and bound to Server.
	Encrypted []byte `json:"sealed,omitempty"`

	To    []string `json:"to,omitempty"`
	From  string   `json:"from,omitempty"`  // "": ashlar at the host that sends
	Hello string   `json:"hello,omitempty"` // "": the host that sends
	TLS   string   `json:"tls,omitempty"`   // one of MailTLS
	User  string   `json:"user,omitempty"`

	Format  string  `json:"format,omitempty"`        // of a webhook: one of Formats
	Program string  `json:"program,omitempty"`       // a name in ProgramsDir
	Every   Seconds `json:"every_seconds,omitempty"` // of a heartbeat
}

// Credentials are what nothing shows of a receiver.
type Credentials struct {
	URL      string `json:"url,omitempty"`
	Password string `json:"password,omitempty"` // of User, or a bearer token for URL
}

// Where says for people where messages go.
func (r *Receiver) Where() string {
	switch r.Kind {
	case Mail:
		return strings.Join(r.To, ", ") + " via " + r.Server
	case Program:
		return ProgramsDir + "/" + r.Program
	}
	return r.Server + "/..."
}

var nameSyntax = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// check is run by who adds a receiver, and again by the node that delivers to it.
func (r *Receiver) check() error {
	if !nameSyntax.MatchString(r.Name) {
		return fmt.Errorf("invalid receiver name %q: use at most 63 letters, digits, dots, dashes and underscores", r.Name)
	}
	if (r.Bundle || r.Authorities != "") && !x509.NewCertPool().AppendCertsFromPEM([]byte(r.Authorities)) {
		return errors.New("the receiver's CA certificates are missing or invalid: remove the receiver and add it again")
	}
	switch r.Kind {
	case Mail:
		return r.checkMail()
	case Webhook:
		if !slices.Contains(Formats, r.Format) {
			return fmt.Errorf("unknown webhook format %q: use one of %s", r.Format, strings.Join(Formats, ", "))
		}
	case Program:
		if !nameSyntax.MatchString(r.Program) {
			return fmt.Errorf("invalid program %q: give only the name of a file in %s, the directory next to each node's configuration file", r.Program, ProgramsDir)
		}
	case Heartbeat:
		if r.Every < 1 || r.Every > spanMax {
			return errors.New("the heartbeat interval must be between one second and one year")
		}
	default:
		return fmt.Errorf("this release does not support receivers of kind %q", r.Kind)
	}
	return nil
}

// Prepare validates and normalizes r, and encrypts its credentials under the cluster's secret.
func (r *Receiver) Prepare(secret []byte, cred Credentials) (err error) {
	if r.Authorities, err = certificatesOf(r.Authorities); err != nil {
		return err
	}
	return r.encrypt(secret, cred)
}

// encrypt checks r, and stores its encrypted credentials. No error shows them.
func (r *Receiver) encrypt(secret []byte, cred Credentials) (err error) {
	if max(len(cred.URL), len(cred.Password)) > CredentialMax || strings.ContainsFunc(cred.URL+cred.Password, unicode.IsControl) {
		return fmt.Errorf("a URL, password or token must be one line of at most %d bytes", CredentialMax)
	}
	if !utf8.ValidString(r.User) || !utf8.ValidString(cred.URL) || !utf8.ValidString(cred.Password) { // JSON would replace the invalid bytes
		return errors.New("the user name, password, token or URL is not valid UTF-8: convert it from its encoding, such as Latin-1, to UTF-8")
	}
	if r.Kind == Webhook || r.Kind == Heartbeat {
		u, err := url.Parse(cred.URL)
		if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Hostname() == "" {
			return errors.New("invalid URL: use the form https://example.com/path")
		}
		r.Server = u.Scheme + "://" + u.Host
	}
	if r.User != "" && cred.Password == "" {
		return errors.New("the password for the alert receiver is empty")
	}
	if err := r.check(); err != nil || cred == (Credentials{}) {
		return err
	}
	r.Encrypted = vault.New(secret, vault.AlertReceiver).Seal(r.Server, encode(cred))
	return nil
}

// Unseal decrypts the credentials of r.
func (r *Receiver) Unseal(secret []byte) (cred Credentials, err error) {
	if r.Encrypted == nil {
		return cred, nil
	}
	b, err := vault.New(secret, vault.AlertReceiver).Open(r.Server, r.Encrypted)
	if err != nil || json.Unmarshal(b, &cred) != nil {
		return cred, errors.New("cannot decrypt the receiver's credentials, which were encrypted with another cluster secret or for another server: remove the receiver and add it again")
	}
	return cred, nil
}

func (r *Receiver) tlsConfig(host string) *tls.Config {
	c := &tls.Config{ServerName: host}
	if r.Authorities != "" {
		c.RootCAs = x509.NewCertPool()
		c.RootCAs.AppendCertsFromPEM([]byte(r.Authorities))
	}
	return c
}
