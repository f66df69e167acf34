package attach

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nbd"
	"github.com/ashlarfs/ashlar/internal/gateway/nbd/nbdimage"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// deletedCheckEvery is how often a server without clients checks that its image still exists.
const deletedCheckEvery = 30 * time.Second

// Serve is the server of an attachment. It runs until ctx ends, or the image is deleted.
func (h *Host) Serve(ctx context.Context, name string, log *slog.Logger) error {
	id, err := strconv.ParseInt(name, 16, 64)
	if err != nil {
		return err
	}
	s := slot{h, id}
	wait, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	lock, err := s.lock(wait, serverLocks)
	if err != nil {
		return err
	}
	defer lock.Close()
	have, err := s.spec()
	if err != nil || have == nil {
		return err
	}
	return s.serve(ctx, have, log.With("image", have.Image))
}

func (s slot) serve(ctx context.Context, have *spec, log *slog.Logger) error {
	// Listen first: QEMU doubles its delay after each refused connection.
	if err := os.MkdirAll(filepath.Dir(have.Socket), 0o755); err != nil {
		return err
	}
	l, err := nbd.Listen(ctx, have.Socket)
	if err != nil {
		return err
	}
	defer l.Close()
	if err := os.Lchown(have.Socket, have.UID, -1); err != nil {
		return err
	}
	c, err := have.dial(ctx)
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = c.Close(ctx) // otherwise the session expires
	}()
	clients, err := loadClients(ctx, s, have.Socket, nbdimage.Identity{Client: c, Name: have.Image, Pool: have.Pool, UUID: have.UUID}, log)
	if err != nil {
		return err
	}
	defer clients.close()
	export := nbd.Export{Name: have.Image, ReadOnly: have.ReadOnly, WriteThrough: have.WriteThrough, Join: clients.join}
	server, err := nbd.New(nbd.Config{Logger: log, Exports: []nbd.Export{export}})
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	go clients.forgetDeparted(ctx)
	go func() {
		for clock.Sleep(ctx, clock.Real, deletedCheckEvery) {
			if s.removeIfDeleted(ctx, clients) {
				log.Info("nbd: detached the image, because it was deleted")
				stop()
			}
		}
	}()
	return server.Serve(ctx, l)
}

// removeIfDeleted deletes an attachment that has neither clients nor an image.
func (s slot) removeIfDeleted(ctx context.Context, clients *clientTable) bool {
	obsolete := func() bool {
		if !clients.empty() {
			return false
		}
		ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
		defer cancel()
		_, err := clients.image.CurrentName(ctx)
		return errors.Is(err, ashlar.NotExist)
	}
	if !obsolete() {
		return false
	}
	lock, err := s.lock(ctx, commandLocks)
	if err != nil {
		return false
	}
	defer lock.Close()
	return obsolete() && s.removeFiles() == nil // the image may have been restored and attached meanwhile
}
