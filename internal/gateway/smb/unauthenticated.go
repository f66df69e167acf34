//go:build linux

package smb

import (
	"context"
	"net/netip"
	"os/user"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/sys/socket/diag"
)

// smbd starts a process for each connection, before it knows who is there.
const (
	port = 445
	// unauthenticatedMax limits the connections without a login. unauthenticatedEvery is how often they are counted.
	unauthenticatedMax   = 256
	unauthenticatedEvery = time.Second
	// When a gateway fails, all its clients arrive at once and wait for CTDB. So patientWith connections of each
	// address may take patientFor counts to log in, regardless of the total.
	patientWith = 4
	patientFor  = 30
)

// unauthenticated evicts excess connections without a login, starting with the oldest of the address that has most.
type unauthenticated struct {
	// sessions returns the clients' ends of all by which somebody has logged in.
	sessions func(context.Context) (map[netip.AddrPort]bool, error)
	seen     map[diag.Conn]int // at how many counts, or admitted
}

// admitted marks a connection by which somebody has logged in.
const admitted = -1

// watchUnauthenticated evicts connections until ctx ends.
func (s *Service) watchUnauthenticated(ctx context.Context) {
	all := &unauthenticated{sessions: s.loggedIn}
	tick := time.NewTicker(unauthenticatedEvery)
	defer tick.Stop()
	for told := false; ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		n, err := all.evict(ctx)
		if !told && (n > 0 || err != nil) && ctx.Err() == nil {
			s.log.Warn("too many SMB connections have not logged in; closing some of them", "ended", n, "err", err)
		}
		told = n > 0 || err != nil
	}
}

// evict returns how many connections it has closed.
func (u *unauthenticated) evict(ctx context.Context) (n int, err error) {
	now, err := diag.Connections(func(local netip.AddrPort) bool { return local.Port() == port })
	if err != nil {
		return 0, err
	}
	oldest, err := u.tooMany(ctx, slices.DeleteFunc(now, func(c diag.Conn) bool { return !c.Established }))
	for _, c := range oldest {
		if err := c.Destroy(); err != nil {
			return n, err
		}
		n++
	}
	return n, err
}

// tooMany takes in what connections there are now, and returns those that have to go: none if
// it is not sure who has logged in.
func (u *unauthenticated) tooMany(ctx context.Context, now []diag.Conn) ([]diag.Conn, error) {
	seen := make(map[diag.Conn]int, len(now))
	var waiting []diag.Conn
	for _, c := range now {
		if seen[c] = u.seen[c]; seen[c] != admitted {
			seen[c]++
			waiting = append(waiting, c)
		}
	}
	if u.seen = seen; len(waiting) <= unauthenticatedMax {
		return nil, nil
	}
	in, err := u.sessions(ctx)
	if err != nil {
		return nil, err
	}
	waiting = slices.DeleteFunc(waiting, func(c diag.Conn) bool {
		if in[c.Remote] {
			seen[c] = admitted
		}
		return in[c.Remote]
	})
	slices.SortStableFunc(waiting, func(a, b diag.Conn) int { return seen[b] - seen[a] })
	younger, from := map[diag.Conn]int{}, map[netip.Addr]int{}
	for _, c := range slices.Backward(waiting) {
		younger[c] = from[c.Remote.Addr()]
		from[c.Remote.Addr()]++
	}
	over := max(0, len(waiting)-unauthenticatedMax)
	waiting = slices.DeleteFunc(waiting, func(c diag.Conn) bool { return seen[c] <= patientFor && younger[c] < patientWith })
	slices.SortStableFunc(waiting, func(a, b diag.Conn) int { return younger[b] - younger[a] })
	return waiting[:min(over, len(waiting))], nil
}

// loggedIn is unauthenticated.sessions. Any client can open an anonymous session, as the user nobody, so such a session
// counts only if guests are allowed.
func (s *Service) loggedIn(ctx context.Context) (map[netip.AddrPort]bool, error) {
	all, err := sessions(ctx)
	nameless := "65534"
	if u, err := user.Lookup("nobody"); err == nil {
		nameless = u.Uid
	}
	guests := slices.ContainsFunc(s.wanted.Load().Shares, func(s admin.Share) bool { return s.Guest })
	in := map[netip.AddrPort]bool{}
	for _, one := range all {
		if guests || one.uid != nameless {
			in[one.from] = true
		}
	}
	return in, err
}
