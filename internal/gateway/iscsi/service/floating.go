package service

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/report"
)

// endedFloating returns the nexuses that hold RESERVE or PREVENT through a floating address, but have no
// session here or on the peers. The port of such a nexus does not identify its gateway. The result is empty
// if a peer cannot list its sessions.
func (s *serving) endedFloating(ctx context.Context, peers []admin.Gateway, units ...*scsi.Unit) []scsi.NexusID {
	var holders []scsi.NexusID
	for _, u := range units {
		state := u.State()
		holders = append(append(holders, state.Reserved), state.Prevented...)
	}
	floating := s.view.floatingPorts()
	holders = slices.DeleteFunc(holders, func(id scsi.NexusID) bool { return !slices.Contains(floating, id.Port) })
	if len(holders) == 0 {
		return nil
	}
	for _, r := range s.ask(ctx, peers) {
		if r.err != nil && !errors.Is(r.err, ashlar.NotReady) { // a gateway that is not ready has no sessions
			return nil
		}
		for _, o := range r.sessions {
			holders = slices.DeleteFunc(holders, func(id scsi.NexusID) bool { return s.mayBeNexus(&o, id) })
		}
	}
	return slices.DeleteFunc(holders, s.hasNexus)
}

// mayBeNexus reports whether a peer's session has the initiator name and the floating address of a nexus.
// Peers do not list ISIDs.
func (s *serving) mayBeNexus(o *report.TargetSession, id scsi.NexusID) bool {
	if !strings.HasPrefix(id.Initiator, o.Initiator+",i,") {
		return false
	}
	if len(o.Connections) == 0 { // during connection recovery
		return true
	}
	to, err := netip.ParseAddrPort(o.Connections[0].To)
	return err != nil || s.view.tag(to.Addr(), 0) == id.Port
}
