//go:build linux

package address

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/sys/program"
)

// routeMax is how long a hook may take to bring a routed address here, because cloud APIs are slow.
const routeMax = time.Minute

// hook tells the administrator's programs that an address is to be taken, or was released.
// One that fails is the last that is told.
func (s *Service) hook(ctx context.Context, what string, a *admin.Address, more ...string) error {
	args := append([]string{what, a.Net.String(), a.Interface, s.conf.Name}, more...)
	limit := programMax
	if a.Routed && what == "take" {
		limit = routeMax
	}
	all, err := program.List(s.hooks)
	for _, name := range all {
		if err == nil {
			err = program.Run(ctx, limit, nil, name, args...)
		}
	}
	return err
}
