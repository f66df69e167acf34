// Package enrol is a node's part in trust. A Keeper follows what the masters say of it,
// gets and renews the node's certificate, and keeps both in a file. Invite has a node make tokens, and
// give a new node what it needs for one; a Guest is the other side of that.
//
// The file survives a crash; tokens do not.
package enrol

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// retryEvery is how often what has failed is tried again.
const retryEvery = 500 * time.Millisecond

// Leader is whoever leads the masters.
type Leader interface {
	Call(ctx context.Context, req, reply wire.Message) error
}

// KeeperConfig says whose ring is kept, and where.
type KeeperConfig struct {
	Name   string
	File   string
	Ring   *trust.Ring
	Leader Leader
	// Hosts returns the names and addresses that the certificate is to have.
	Hosts  func(context.Context) ([]string, error)
	Logger *slog.Logger
}

// Keeper keeps a node's ring up to date.
type Keeper struct {
	conf  KeeperConfig
	look  chan struct{}
	heard atomic.Pointer[wire.TrustNow]

	// Of renew.
	key        *trust.KeyPair // of a first certificate, the same in every try
	saved      *trust.Credential
	savedTrust *wire.Trust
}

// NewKeeper returns a keeper of a ring as Open returned it.
func NewKeeper(c KeeperConfig) *Keeper {
	k := &Keeper{conf: c, look: make(chan struct{}, 1)}
	if mirrored(c.File) { // otherwise the first renewal rewrites both files
		k.saved, k.savedTrust = c.Ring.Credential(), c.Ring.Trust()
	}
	return k
}

// Look has the keeper see whether the certificate still names all hosts.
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
		if err.Error() != said && !errors.Is(err, ashlar.Unsupported) { // by a leader of an older release
			said = err.Error()
			k.conf.Logger.Warn("cannot update the node's certificate or trust settings; retrying", "err", err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(retryEvery):
		}
	}
}

// watch waits for the leader's next word.
func (k *Keeper) watch(ctx context.Context) error {
	q, now := new(wire.WatchTrust), new(wire.TrustNow)
	if last := k.heard.Load(); last != nil {
		q.Version = last.Trust.Version
	}
	if err := k.conf.Leader.Call(ctx, q, now); err != nil {
		return err
	}
	k.conf.Ring.SetTrust(&now.Trust)
	k.heard.Store(now)
	k.Look()
	return nil
}

// renew gets a certificate if one is needed, and writes what has changed.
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
	c := k.conf.Ring.Credential()
	if c != nil && c.Of(heard.Trust.Authority) && c.Serves(time.Unix(0, heard.Now), hosts) {
		return unsaved
	}
	if c != nil {
		k.key = c.Key
	} else if k.key == nil {
		if k.key, err = trust.NewKeyPair(); err != nil {
			return err
		}
	}
	var r wire.Certified
	q := &wire.Certify{Holder: wire.Holder{Kind: wire.HolderNode, Name: k.conf.Name}, PublicKey: k.key.Public, Hosts: hosts}
	if err := k.conf.Leader.Call(ctx, q, &r); err != nil {
		return err
	}
	if c, err = trust.NewCredential(k.key, r.Certificate, r.Trust.Authority); err != nil {
		return err
	}
	k.conf.Ring.SetCredential(c)
	k.conf.Logger.Info("the node received a new certificate", "key", c.Holder.ID.String())
	return k.save()
}

func (k *Keeper) save() error {
	c, t := k.conf.Ring.Credential(), k.conf.Ring.Trust()
	if c == nil || c == k.saved && t == k.savedTrust {
		return nil
	}
	if err := Save(k.conf.File, c, t); err != nil {
		return err
	}
	k.saved, k.savedTrust = c, t
	return nil
}
