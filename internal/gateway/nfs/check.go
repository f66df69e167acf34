package nfs

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/follow"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
)

// check returns what tells whether clients are served, as things are now.
func (r *service) check(exports int) func(context.Context) error {
	server, deaf := r.server, r.stop == nil || r.failed.Load()
	return func(ctx context.Context) error {
		switch {
		case exports == 0:
			return nil
		case deaf: // who answers there is another program
			return errors.New("cannot listen on " + r.Listen)
		}
		return errors.Join(oncrpc.Ping(ctx, r.Listen, program, version), server.checkVolumes(ctx))
	}
}

// checkVolumes asks each volume that is served for its root.
func (s *Server) checkVolumes(ctx context.Context) error {
	asked := map[ashlar.VolumeID]bool{}
	for _, x := range s.exports.Load().served() {
		if asked[x.volume] {
			continue
		}
		asked[x.volume] = true
		if _, err := follow.Lookup(ctx, x.fs, "/"); err != nil && !follow.Gone(err) {
			return fmt.Errorf("volume %s: %w", x.Volume, err)
		}
	}
	return nil
}
