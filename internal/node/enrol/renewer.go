// Package enrol manages a node's credentials. A Renewer follows the masters' trust settings, gets and renews the node's
// certificates, and stores them in a file. Invite creates join tokens and admits new nodes, and a Joiner is the side of
// the new node.
//
// The file survives a crash; tokens do not.
package enrol

import (
	"bytes"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// retryEvery is how often what has failed is tried again.
const retryEvery = 500 * time.Millisecond

// Leader is whoever leads the masters.
type Leader interface {
	Call(ctx context.Context, req, reply wire.Message) error
}

// RenewerConfig names the credentials that a Renewer maintains, and their file.
type RenewerConfig struct {
	Machine Machine
	File    string
	// SecretFile receives the new secret after a rotation. It may be empty.
	SecretFile string
	// KeepSecret keeps the masters from retiring the secret automatically.
	KeepSecret bool
	KeyRing    *trust.KeyRing
	Leader     Leader
	// Hosts returns the names and addresses that the certificate is to have.
	Hosts  func(context.Context) ([]string, error)
	Logger *slog.Logger
}

// Renewer keeps a node's credentials up to date.
type Renewer struct {
	conf  RenewerConfig
	look  chan struct{}
	heard atomic.Pointer[wire.TrustUpdate]
	// invited returns wire.SyncTrust.Invited. It may be nil.
	invited func() []string

	mu        sync.Mutex
	report    wire.SyncTrust     // describes the node's files
	interrupt context.CancelFunc // ends the request that has an older report

	// Only renew uses the remaining fields.

	newKeys map[string]*trust.KeyPair // by CA; the same in every attempt to get a first certificate
	saved   []byte                    // the text of the file
}

// NewRenewer returns a Renewer for the credentials that Open has returned.
func NewRenewer(c RenewerConfig) *Renewer {
	return &Renewer{conf: c, look: make(chan struct{}, 1), interrupt: func() {}, newKeys: map[string]*trust.KeyPair{}, saved: c.Machine.mirroredText(c.File)}
}

// Look makes the renewer check whether the certificate still names all hosts.
func (rn *Renewer) Look() {
	select {
	case rn.look <- struct{}{}:
	default:
	}
}

// Run keeps the ring until ctx ends. A revocation does not wait for the disk.
func (rn *Renewer) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for ctx.Err() == nil {
			rn.persevere(ctx, rn.watch)
		}
	})
	for {
		select {
		case <-ctx.Done():
			return
		case <-rn.look:
			rn.persevere(ctx, rn.renew)
		}
	}
}

// persevere calls f until it succeeds or ctx ends, and logs a reason once.
func (rn *Renewer) persevere(ctx context.Context, f func(context.Context) error) {
	for said := ""; ; {
		err := f(ctx)
		if err == nil || ctx.Err() != nil {
			return
		}
		if err.Error() != said {
			said = err.Error()
			rn.conf.Logger.Warn("cannot update the node's certificate or trust settings; retrying", "err", err)
		}
		clock.Sleep(ctx, clock.Real, retryEvery)
	}
}

// watch reports the node's files to the leader, and waits for new trust settings.
func (rn *Renewer) watch(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	rn.mu.Lock()
	rn.interrupt = cancel
	rn.mu.Unlock()
	var version uint64
	if last := rn.heard.Load(); last != nil {
		version = last.Trust.Version
	}
	if _, err := rn.sync(ctx, version); ctx.Err() == nil {
		return err
	}
	return nil // Run sends the newer report
}

// sync applies the leader's trust settings, as soon as they have another version.
func (rn *Renewer) sync(ctx context.Context, version uint64) (*wire.TrustUpdate, error) {
	rn.mu.Lock()
	q := rn.report
	rn.mu.Unlock()
	if q.Version, q.KeepSecret = version, rn.conf.KeepSecret; rn.invited != nil {
		q.Invited = rn.invited()
	}
	u := new(wire.TrustUpdate)
	if err := rn.conf.Leader.Call(ctx, &q, u); err != nil {
		return nil, err
	}
	rn.conf.KeyRing.Update(&u.Trust, u.Secret)
	rn.heard.Store(u)
	rn.Look()
	return u, nil
}

// renew gets the certificates that are needed, and writes what has changed.
func (rn *Renewer) renew(ctx context.Context) error {
	heard := rn.heard.Load()
	if heard == nil {
		return nil
	}
	unsaved := rn.save()
	hosts, err := rn.conf.Hosts(ctx)
	if err != nil {
		return err
	}
	for _, authority := range heard.Trust.Issuers() {
		if c := rn.conf.KeyRing.CredentialOf(authority); c == nil || !c.Serves(time.Unix(0, heard.Now), hosts) {
			if err := rn.certify(ctx, authority, hosts); err != nil {
				return err
			}
			unsaved = rn.save()
		}
	}
	return unsaved
}

// certify gets a certificate from a CA. Each CA certifies another key pair, so a copy of the node's disk from
// before a rotation has no key that is valid afterwards.
func (rn *Renewer) certify(ctx context.Context, authority []byte, hosts []string) (err error) {
	key := rn.newKeys[string(authority)]
	if c := rn.conf.KeyRing.CredentialOf(authority); c != nil {
		key = c.Key
	} else if key == nil {
		if key, err = trust.NewKeyPair(); err != nil {
			return err
		}
		rn.newKeys[string(authority)] = key
	}
	var u wire.TrustUpdate
	if err := rn.conf.Leader.Call(ctx, &wire.RenewCertificate{Authority: authority, PublicKey: key.Public, Hosts: hosts}, &u); err != nil {
		return err
	}
	c, err := trust.NewCredential(key, u.Certificate, authority)
	if err != nil {
		return err
	}
	delete(rn.newKeys, string(authority))
	rn.conf.KeyRing.Update(&u.Trust, u.Secret) // so the file that has the certificate also has the secret of its CA
	rn.conf.KeyRing.AddCredential(c)
	rn.conf.Logger.Info("the node received a new certificate", "key", c.Principal.ID.String())
	return nil
}

// save writes the ring to the node's files, and then reports that to the leader.
func (rn *Renewer) save() error {
	s := rn.conf.KeyRing.Stored()
	if len(s.Credentials) == 0 {
		return nil
	}
	text, err := s.Text()
	if err != nil {
		return err
	}
	if !bytes.Equal(text, rn.saved) {
		if err := rn.conf.Machine.saveText(rn.conf.File, text); err != nil {
			return err
		}
		rn.saved = text
	}
	report := wire.SyncTrust{Stored: newestAuthority(s)}
	if err := config.UpdateSecretFile(rn.conf.SecretFile, s.Secret); err != nil {
		report.SecretFileError = wire.Clip(err.Error(), wire.EventTextMax)
	}
	rn.mu.Lock()
	defer rn.mu.Unlock()
	if report.SecretFileError != rn.report.SecretFileError && report.SecretFileError != "" {
		rn.conf.Logger.Warn("cannot write the new cluster secret to the secret file; the node keeps it in its data directory", "err", report.SecretFileError)
	}
	if report.SecretFileError != rn.report.SecretFileError || !bytes.Equal(report.Stored, rn.report.Stored) {
		rn.report = report
		rn.interrupt()
	}
	return nil
}

// newestAuthority returns the newest CA from which s has a certificate, or nil.
func newestAuthority(s *trust.Stored) (authority []byte) {
	for _, c := range s.Credentials {
		if !c.Provisional() && (authority == nil || c.Of(s.Trust.Newest())) {
			authority = c.Authority()
		}
	}
	return authority
}
