package tgtadm

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
)

const (
	// portalTimeout is how long gateways may take to listen at a new portal.
	portalTimeout = 5 * time.Second
	// portalPoll is how often they are asked whether one does.
	portalPoll = 100 * time.Millisecond
)

func (j *job) portal(ctx context.Context) error {
	addr := strings.TrimPrefix(j.text['P'], "portal=")
	switch j.op {
	case "new":
		return j.newPortal(ctx, addr)
	case "delete":
		return j.c.Change(ctx, func(all *admin.Targets) error { return all.RemovePortal(addr) })
	}
	portals, err := j.c.Portals(ctx)
	for _, p := range portals {
		j.printf("Portal: %s,%d\n", p.Addr, p.Tag)
	}
	return err
}

// newPortal has gateways listen at an address, and takes that back if none of
// them has it.
func (j *job) newPortal(ctx context.Context, addr string) error {
	addr, err := admin.ParsePortal(addr)
	if err != nil {
		return err
	}
	there := func(p Portal) bool { return p.Addr == addr }
	if have, err := j.c.Portals(ctx); err != nil || slices.ContainsFunc(have, there) {
		return errors.Join(err, ashlar.E("portal", ashlar.Exist, addr, nil))
	}
	if err := j.c.Change(ctx, func(all *admin.Targets) error { return all.AddPortal(addr) }); err != nil {
		return err
	}
	wctx, cancel := context.WithTimeout(ctx, portalTimeout)
	defer cancel()
	t := time.NewTicker(portalPoll)
	defer t.Stop()
	for {
		if have, err := j.c.Portals(wctx); err == nil && slices.ContainsFunc(have, there) {
			return nil
		}
		select {
		case <-t.C:
		case <-wctx.Done():
			err := j.c.Change(ctx, func(all *admin.Targets) error { return all.RemovePortal(addr) })
			return errors.Join(invalid("no gateway could listen on %s", addr), err)
		}
	}
}
