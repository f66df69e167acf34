package main

import (
	"context"
	"errors"
	"os"

	"github.com/ashlarfs/ashlar/test/model/nfswork"
)

const (
	// silentFile is the file of the NFS clients that let their leases expire.
	silentFile = "silent"
	// silentWorker is a worker ID that no client process has: their numbers begin at 1.
	silentWorker = workersMax - 1
)

// startSilence has two NFS clients of the driver take locks and fall silent, if -silent is set.
// wait returns when their leases have expired and both have come back.
func (r *round) startSilence(ctx context.Context) (wait func() error, err error) {
	if !r.o.nfs || !r.o.silent {
		return func() error { return nil }, nil
	}
	name := []string{"rival1", "rival3"}[r.seed%2] // NFS 4 or NFS 3
	m, err := r.work.mountNFS(name)
	if err != nil {
		return nil, err
	}
	out, err := os.Create(r.file("history-silence"))
	if err != nil {
		return nil, errors.Join(err, unmount(m))
	}
	k := r.newWorker(out)
	k.id = silentWorker
	rival := k.onNFS(m)
	var s *nfswork.Silence
	if s, err = rival.FallSilent(ctx, r.work.nfsConfig(name)); err != nil {
		return nil, errors.Join(err, unmount(m), out.Close())
	}
	done := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), 3*nfswork.Patience)
		defer cancel()
		rival.EndSilence(ctx, s)
		done <- errors.Join(append(k.notes.errs, unmount(m), out.Close())...)
	}()
	return func() error {
		r.say("waiting until the leases of the silent NFS clients have expired")
		return <-done
	}, nil
}
