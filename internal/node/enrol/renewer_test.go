package enrol

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const day = 24 * time.Hour

// leader signs what it is asked to, and has a word for who watches once a day.
type leader struct {
	authority *trust.Authority
	away      atomic.Bool
	signed    atomic.Int32
}

func (l *leader) Call(ctx context.Context, req, reply wire.Message) (err error) {
	if q, ok := req.(*wire.SyncTrust); ok && q.Version != 0 {
		select {
		case <-time.After(day):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if l.away.Load() {
		return errors.New("nobody leads")
	}
	u := reply.(*wire.TrustUpdate)
	u.Trust, u.Now = wire.Trust{Version: 1, Authority: l.authority.Certificate()}, time.Now().UnixNano()
	if q, ok := req.(*wire.RenewCertificate); ok {
		l.signed.Add(1)
		u.Certificate, err = l.authority.Issue(&wire.Certify{Principal: wire.Principal{Kind: wire.PrincipalNode, Name: "n1"}, PublicKey: q.PublicKey, Hosts: q.Hosts}, time.Now())
	}
	return err
}

func TestANodeThatRunsForYearsRenewsItsCertificateInTime(t *testing.T) {
	file, cluster := filepath.Join(t.TempDir(), "trust"), ashlar.ClusterID{1}
	synctest.Test(t, func(t *testing.T) {
		authority, err := trust.NewAuthority(cluster)
		if err != nil {
			t.Fatal(err)
		}
		l, keyRing := &leader{authority: authority}, trust.NewKeyRing(nil, nil)
		k := NewRenewer(RenewerConfig{
			File: file, KeyRing: keyRing, Leader: l, Logger: slog.New(slog.DiscardHandler),
			Hosts: func(context.Context) ([]string, error) { return []string{"n1"}, nil },
		})
		var running sync.WaitGroup
		defer running.Wait()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		running.Go(func() { k.Run(ctx) })
		synctest.Wait()
		first := keyRing.Credential().Principal.ID
		for days := range 3 * 365 {
			l.away.Store(days >= 240 && days < 270) // when the first renewal is due
			<-time.After(day)
			synctest.Wait()
			if left := time.Until(keyRing.Certificate().Leaf.NotAfter); left < 90*day {
				t.Fatalf("after %d days the certificate has %v left", days, left)
			}
		}
		if n := l.signed.Load(); n != 5 {
			t.Errorf("%d certificates in three years", n)
		}
		saved, err := Open(file, cluster, "n1", nil)
		if err != nil {
			t.Fatal(err)
		}
		if !saved.Certificate().Leaf.Equal(keyRing.Certificate().Leaf) || saved.Credential().Principal.ID != first {
			t.Error("the file has not the last certificate, or that is of another key than what revokes the node")
		}
	})
}
