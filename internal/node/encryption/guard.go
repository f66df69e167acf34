package encryption

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"reflect"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/drive"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// Guard applies the cluster's settings to the storage of one node.
type Guard struct {
	machine  Machine
	conf     func() *config.Serve
	log      *slog.Logger
	settings atomic.Pointer[wire.EncryptionSettings] // never nil
	// examining is a semaphore of size 1, so that requests do not pile up on a file system that hangs.
	examining chan struct{}
}

// NewGuard returns the guard of a node whose data directory is not locked. conf returns the node's
// current configuration.
func NewGuard(m Machine, conf func() *config.Serve, log *slog.Logger) *Guard {
	g := &Guard{machine: m, conf: conf, log: log, examining: make(chan struct{}, 1)}
	c := conf()
	settings, err := StoredSettings(c.Data)
	if err != nil {
		log.Warn("cannot read this node's copy of the encryption settings", "err", err)
	}
	g.settings.Store(&settings)
	s := m.survey()
	g.remember(s.Path(c.Data))
	g.remember(s.Path(c.SecretFile))
	return g
}

func (g *Guard) remember(e drive.Encryption) {
	if err := g.machine.remember(e); err != nil {
		g.log.Warn("cannot note an encrypted file system; list it in /etc/fstab, so that the node waits for it", "mount", e.MountPoint, "err", err)
	}
}

// Check returns why the node must not store data in a directory, or nil.
func (g *Guard) Check(dir string) error {
	e := g.machine.survey().Path(dir)
	switch {
	case e.State == report.LocationLocked:
		return g.machine.lockedError(e)
	case e.State != report.LocationEncrypted && g.settings.Load().Required:
		return fmt.Errorf("the cluster requires encryption at rest, but the state of %s is %s: %s; put it on LUKS, or run `ashlar encryption require off --force`",
			dir, e.State, e.Detail)
	}
	g.remember(e)
	return nil
}

// Report answers wire.GetEncryption.
func (g *Guard) Report(ctx context.Context) (_ wire.Message, err error) {
	select {
	case g.examining <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	found := make(chan []report.StorageLocation, 1)
	go func() {
		found <- g.machine.Locations(g.conf())
		<-g.examining
	}()
	select {
	case all := <-found:
		r := new(wire.EncryptionReport)
		if r.Locations, err = json.Marshal(all); err == nil {
			r.Settings, err = json.Marshal(g.settings.Load())
		}
		return r, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// JoinRules answers wire.GetJoinRules.
func (g *Guard) JoinRules() *wire.JoinRules {
	return &wire.JoinRules{EncryptionRequired: g.settings.Load().Required}
}

// Follow keeps the node's copy of the settings up to date until ctx ends.
func (g *Guard) Follow(ctx context.Context, docs ashlar.DocumentStore) {
	for ctx.Err() == nil {
		snapshot, err := state.TakeSnapshot(ctx, docs, wire.EncryptionDocument)
		if err == nil {
			err = g.adopt(ctx, snapshot)
		}
		if err == nil {
			_, err = docs.WatchDocuments(ctx, wire.EncryptionDocument, snapshot.Revision())
		}
		if err != nil {
			g.log.Debug("cannot update this node's copy of the encryption settings; retrying", "err", err)
			clock.Sleep(ctx, clock.Real, retryEvery)
		}
	}
}

func (g *Guard) adopt(ctx context.Context, docs ashlar.DocumentReader) error {
	settings, err := state.ReadEncryption(ctx, docs)
	if err != nil {
		return err
	}
	g.settings.Store(&settings)
	data := g.conf().Data
	if stored, err := StoredSettings(data); err == nil && reflect.DeepEqual(stored, settings) {
		return nil
	}
	return storeSettings(data, settings)
}
