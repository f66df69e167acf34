package job

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// serverCheckTimeout limits the request that identifies an S3 server. The backup reports a server that is down.
	serverCheckTimeout = 5 * time.Second
	// checkWait is how long a change of a job waits for a node to check the store.
	checkWait = 10 * time.Second
)

// StoreCheck is a node's answer to whether the store would survive the cluster.
type StoreCheck struct {
	// Route is a hash of the settings that lead to the store. A node checks the store as soon as they change.
	Route string `json:"route"`
	// Refusal is empty unless the store is known to be inside the cluster.
	Refusal string `json:"refusal,omitempty"`
}

func (s *Settings) route() string {
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%q %q %v %q", s.Location, s.Endpoint, s.VirtualHosted, s.Nodes)))
}

// checkOutside refuses a store inside the cluster, and records the answer. last is the recorded one.
func (r *run) checkOutside(ctx context.Context, last StoreCheck) (err error) {
	check := StoreCheck{Route: r.job.route()}
	switch {
	case !r.job.IsS3() && r.CheckDirectory != nil:
		if err = r.CheckDirectory(ctx, r.job.Location); err != nil && !errors.Is(err, store.ErrInsideCluster) {
			return err
		}
	case r.job.IsS3() && check != last: // otherwise the backup's own requests suffice: see store.Outside
		brief, cancel := context.WithTimeout(ctx, serverCheckTimeout)
		defer cancel()
		if _, err = r.store.List(brief, r.job.Name+"/server-check"); !errors.Is(err, store.ErrInsideCluster) {
			err = nil
		} else {
			err = errors.Unwrap(err) // without the name of the listing
		}
	}
	if err != nil {
		check.Refusal = errorText(err)
	}
	if check == last {
		return err
	}
	return errors.Join(err, r.update(ctx, func(s *State) { s.StoreCheck = check }))
}

// StoreRefusal waits briefly for a node to check the store of a new or changed job. It returns the reason
// why the store is inside the cluster, or "". If no node answers in time, the job fails later instead.
func StoreRefusal(ctx context.Context, docs ashlar.DocumentReader, j *Job) (string, error) {
	for range checkWait / pollEvery {
		s, err := readState(ctx, docs, j)
		if err != nil || s.StoreCheck.Route == j.route() {
			return s.StoreCheck.Refusal, err
		}
		if !clock.Sleep(ctx, clock.Real, pollEvery) {
			break
		}
	}
	return "", ctx.Err()
}
