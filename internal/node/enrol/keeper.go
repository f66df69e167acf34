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
type KeeperConfig struct {
	Machine Machine
	File    string
	// SecretFile receives the new secret after a rotation. It may be empty.
	SecretFile string
	// KeepSecret keeps the masters from retiring the secret automatically.
	KeepSecret bool
	Ring       *trust.Ring
	Leader     Leader
	// Hosts returns the names and addresses that the certificate is to have.
	Hosts  func(context.Context) ([]string, error)
	Logger *slog.Logger
}

// Renewer keeps a node's credentials up to date.
type Keeper struct {
	conf  KeeperConfig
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
func NewKeeper(c KeeperConfig) *Keeper {
	return &Keeper{conf: c, look: make(chan struct{}, 1), interrupt: func() {}, newKeys: map[string]*trust.KeyPair{}, saved: c.Machine.mirroredText(c.File)}
}

// Look makes the renewer check whether the certificate still names all hosts.
func (k *Keeper) Look() {
	select {
	case k.look <- struct{}{}:
	default:
	}
}

// Run keeps the ring until ctx ends. A revocation does not wait for the disk.
func (k *Keeper) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for ctx.Err() == nil {
			k.persevere(ctx, k.watch)
		}
	})
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.look:
			k.persevere(ctx, k.renew)
		}
	}
}

// persevere calls f until it succeeds or ctx ends, and logs a reason once.
func (k *Keeper) persevere(ctx context.Context, f func(context.Context) error) {
	for said := ""; ; {
		err := f(ctx)
		if err == nil || ctx.Err() != nil {
			return
		}
		if err.Error() != said {
			said = err.Error()
			k.conf.Logger.Warn("cannot update the node's certificate or trust settings; retrying", "err", err)
		}
		clock.Sleep(ctx, clock.Real, retryEvery)
	}
}

// watch reports the node's files to the leader, and waits for new trust settings.
func (k *Keeper) watch(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	k.mu.Lock()
	k.interrupt = cancel
	k.mu.Unlock()
	var version uint64
	if last := k.heard.Load(); last != nil {
		version = last.Trust.Version
	}
	if _, err := k.sync(ctx, version); ctx.Err() == nil {
		return err
	}
	return nil // Run sends the newer report
}

// sync applies the leader's trust settings, as soon as they have another version.
func (k *Keeper) sync(ctx context.Context, version uint64) (*wire.TrustUpdate, error) {
	k.mu.Lock()
	q := k.report
	k.mu.Unlock()
	if q.Version, q.KeepSecret = version, k.conf.KeepSecret; k.invited != nil {
		q.Invited = k.invited()
	}
	u := new(wire.TrustUpdate)
	if err := k.conf.Leader.Call(ctx, &q, u); err != nil {
		return nil, err
	}
	k.conf.Ring.Update(&u.Trust, u.Secret)
	k.heard.Store(u)
	k.Look()
	return u, nil
}

// renew gets the certificates that are needed, and writes what has changed.
func (k *Keeper) renew(ctx context.Context) error {
	heard := k.heard.Load()
	if heard == nil {
		return nil
	}
	unsaved := k.save()
	hosts, err := k.conf.Hosts(ctx)
	if err != nil {
		return err
	}
	for _, authority := range heard.Trust.Issuers() {
		if c := k.conf.Ring.CredentialOf(authority); c == nil || !c.Serves(time.Unix(0, heard.Now), hosts) {
			if err := k.certify(ctx, authority, hosts); err != nil {
				return err
			}
			unsaved = k.save()
		}
	}
	return unsaved
}

// certify gets a certificate from a CA. Each CA certifies another key pair, so a copy of the node's disk from
// before a rotation has no key that is valid afterwards.
func (k *Keeper) certify(ctx context.Context, authority []byte, hosts []string) (err error) {
	key := k.newKeys[string(authority)]
	if c := k.conf.Ring.CredentialOf(authority); c != nil {
		key = c.Key
	} else if key == nil {
		if key, err = trust.NewKeyPair(); err != nil {
			return err
		}
		k.newKeys[string(authority)] = key
	}
	var u wire.TrustUpdate
	if err := k.conf.Leader.Call(ctx, &wire.RenewCertificate{Authority: authority, PublicKey: key.Public, Hosts: hosts}, &u); err != nil {
		return err
	}
	c, err := trust.NewCredential(key, u.Certificate, authority)
	if err != nil {
		return err
	}
	delete(k.newKeys, string(authority))
	k.conf.Ring.Update(&u.Trust, u.Secret) // so the file that has the certificate also has the secret of its CA
	k.conf.Ring.AddCredential(c)
	k.conf.Logger.Info("the node received a new certificate", "key", c.Holder.ID.String())
	return nil
}

// save writes the ring to the node's files, and then reports that to the leader.
func (k *Keeper) save() error {
	s := k.conf.Ring.Stored()
	if len(s.Credentials) == 0 {
		return nil
	}
	text, err := s.Text()
	if err != nil {
		return err
	}
	if !bytes.Equal(text, k.saved) {
		if err := k.conf.Machine.saveText(k.conf.File, text); err != nil {
			return err
		}
		k.saved = text
	}
	report := wire.SyncTrust{Stored: newestAuthority(s)}
	if err := config.UpdateSecretFile(k.conf.SecretFile, s.Secret); err != nil {
		report.SecretFileError = wire.Clip(err.Error(), wire.EventTextMax)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if report.SecretFileError != k.report.SecretFileError && report.SecretFileError != "" {
		k.conf.Logger.Warn("cannot write the new cluster secret to the secret file; the node keeps it in its data directory", "err", report.SecretFileError)
	}
	if report.SecretFileError != k.report.SecretFileError || !bytes.Equal(report.Stored, k.report.Stored) {
		k.report = report
		k.interrupt()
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
