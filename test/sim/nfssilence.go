package sim

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/test/model/nfswork"
)

// silentFile is the file of the NFS clients that let their leases expire.
const silentFile = "silent"

// startSilence has two more NFS clients take locks and fall silent. It returns shortly before or
// after their leases end, so that the faults hit what follows.
func (r *run) startSilence() error {
	if len(r.mounters) == 0 || !r.c.conf.has(withNFSSilence) {
		return nil
	}
	rng := newRand(r.c.conf.Seed, withNFSSilence+" times")
	k := r.mounters[rng.IntN(len(r.mounters))]
	defer setNode(setNode(k.node))
	ctx, cancel := context.WithTimeout(context.Background(), setupTimeout)
	defer cancel()
	w := k.newWorker(workersMax - 1)
	k.workers = nil // it does not stop with the other workers
	rival := &nfswork.Worker{Mount: k.mount, Notes: nfsNotes{w}, Rand: w.rng, NewID: w.value, OutOfSpace: k.c.tolerateNoSpace}
	s, err := rival.FallSilent(ctx, k.config())
	if err != nil {
		return fmt.Errorf("%s: %w", k.name, err)
	}
	unlimited, abort := context.WithCancel(context.Background())
	var ended sync.WaitGroup
	ended.Go(func() { rival.EndSilence(unlimited, s) })
	k.awaitSilence = func() {
		defer time.AfterFunc(nfswork.Patience, abort).Stop()
		ended.Wait()
	}
	time.Sleep(nfswork.Lease - faultsFor/2 + time.Duration(rng.Int64N(int64(faultsFor))))
	return nil
}
