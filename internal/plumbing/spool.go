package plumbing

import (
	"context"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/volume/clienthook"
	"github.com/ashlarfs/ashlar/internal/volume/file/spool"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// recoveryTimeout limits one attempt to recover a spool, during which other clients may wait for its files.
	recoveryTimeout = 20 * time.Second
	// recoveryCloseTimeout limits the closing of its session.
	recoveryCloseTimeout = 5 * time.Second
)

// SpoolSession returns the client's session for [spool.New].
func SpoolSession(c *client.Client) spool.Session { return Sessions(c).(spool.Session) }

// RecoverSpool makes one attempt to complete the changes in a spool, in a session of its own.
// conf must have a Logger.
func RecoverSpool(ctx context.Context, conf client.Config, s *spool.Spool) (err error) {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	settings := clienthook.SettingsOf(&conf)
	ring, clk := settings.KeyRing, settings.Clock
	if ring == nil {
		if ring, err = config.OpenKeyRing(conf.Secret, conf.Key, conf.File, conf.NodeFile); err != nil {
			return err
		}
	}
	calls := rpc.NewClient(rpc.Identity{
		Cluster: conf.Cluster, Role: wire.RoleClient, Name: conf.Name,
		Secret: conf.Secret, KeyRing: ring, Incarnation: adminconn.NewIncarnation(),
	}, rpc.ClientOptions{Clock: clk, Logger: conf.Logger, Dial: conf.Dial})
	defer calls.Close()
	r := spool.NewRecovery(s, conf.Logger)
	conn, err := masterconn.Dial(ctx, masterconn.Config{
		RPC: calls, Masters: conf.Masters, Name: conf.Name, Clock: clk, Logger: conf.Logger,
		Leases: r.Leases, OnRecall: func(wire.Recall) {}, OnExpired: cancel,
	})
	if err != nil {
		return err
	}
	store := object.New(conn, calls, object.Options{Clock: clk, Logger: conf.Logger})
	err = r.Run(ctx, conn, store)
	store.Close()
	last, cancelLast := context.WithTimeout(context.WithoutCancel(ctx), recoveryCloseTimeout)
	defer cancelLast()
	if closeErr := conn.Close(last, store.Unsure()); err != nil { // otherwise the session just expires
		return errors.Join(err, closeErr)
	}
	return nil
}
