package masterconn

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A client with a key follows the leader's trust settings. So it learns of revoked nodes, and renews its
// certificate when the CA is replaced. It keeps both in its key file.

// trustRetryMax is the longest pause after a failed update of the trust settings.
const trustRetryMax = 2 * time.Second

// followTrust starts following the trust settings, once for each RPC client. It waits for the first update,
// so that a short command also renews its certificate.
func (l *Leader) followTrust(ctx context.Context) {
	if c := l.rpc.KeyRing().Credential(); c == nil || c.Principal.Kind != wire.PrincipalKey {
		return
	}
	updated := make(chan struct{})
	if !l.rpc.GoOnce(func(ctx context.Context) { l.keepTrust(ctx, updated) }) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	select {
	case <-updated:
	case <-ctx.Done():
	}
}

// keepTrust updates the ring until ctx ends. It closes updated after the first attempt.
func (l *Leader) keepTrust(ctx context.Context, updated chan<- struct{}) {
	retry := backoff.Backoff{Min: backoffMin, Max: trustRetryMax}
	version, err := l.syncTrust(ctx, 0)
	close(updated)
	for ctx.Err() == nil {
		if err == nil {
			retry.Reset()
		} else {
			l.log.Debug("cannot update the trust settings; retrying", "err", err)
			retry.Wait(ctx, l.clock)
		}
		version, err = l.syncTrust(ctx, version)
	}
}

// syncTrust waits for trust settings of another version, applies them, and returns their version.
func (l *Leader) syncTrust(ctx context.Context, version uint64) (uint64, error) {
	ring := l.rpc.KeyRing()
	var u wire.TrustUpdate
	stored := ring.StoredAuthority()
	if err := l.Call(ctx, &wire.SyncTrust{Version: version, Stored: stored}, &u); err != nil {
		return 0, err
	}
	ring.SetTrust(&u.Trust)
	if c := ring.Credential(); !c.Of(u.Trust.Authority) {
		var reply wire.TrustUpdate
		if err := l.Call(ctx, &wire.RenewCertificate{Authority: u.Trust.Authority, PublicKey: c.Key.Public}, &reply); err != nil {
			return 0, err
		}
		renewed, err := trust.NewCredential(c.Key, reply.Certificate, u.Trust.Authority)
		if err != nil {
			return 0, err
		}
		ring.SetCredential(renewed)
		l.log.Info("the client has a certificate from the cluster's new certificate authority")
	}
	err := ring.SaveKey() // the next update tries again
	switch {
	case err != nil && version != u.Trust.Version:
		l.log.Warn("cannot store the new certificate or the revoked nodes in the client file", "err", err)
	case err == nil && !ring.Credential().Of(stored):
		return u.Trust.Version, l.Call(ctx, &wire.SyncTrust{Stored: ring.StoredAuthority()}, &wire.TrustUpdate{})
	}
	return u.Trust.Version, nil
}
