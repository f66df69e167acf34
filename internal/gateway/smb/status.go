package smb

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
)

// Status is how SMB is served.
type Status struct {
	admin.SMBServer
	Gateways []GatewayStatus `json:"gateways"`
}

// GatewayStatus is of a gateway that is to serve SMB.
type GatewayStatus struct {
	Name string `json:"name"`
	// State is one of the constants here, or "stopped" or "silent" as the whole gateway is.
	State   string `json:"state"`
	Problem string `json:"problem"`
	// SambaVersion is the installed version. It is empty if the gateway has not reported one.
	SambaVersion string `json:"samba_version"`
	// Outdated means that the gateway has last reported to serve an earlier configuration.
	Outdated bool `json:"-"`
	// Accounts has the user IDs of the SMB users whom the gateway's machine knows.
	Accounts map[string]uint32 `json:"-"`
}

// States of a gateway's SMB.
const (
	Serves = "serves"
	Behind = "behind" // it serves, but the last change is not in force yet
	Starts = "starts"
	Fails  = "fails"
)

// ReadStatus asks the masters what gateways have said.
func ReadStatus(ctx context.Context, docs ashlar.DocumentReader, gateways []admin.GatewayInfo) (*Status, error) {
	statuses, err := state.ReadSMBGateways(ctx, docs)
	if err != nil {
		return nil, err
	}
	all, err := admin.ReadSMB(ctx, docs)
	if err != nil {
		return nil, err
	}
	st, numbers := &Status{all.Server, []GatewayStatus{}}, map[string]uint32{}
	for _, h := range statuses {
		i := slices.IndexFunc(gateways, func(g admin.GatewayInfo) bool { return g.Name == h.Gateway })
		g := GatewayStatus{h.Gateway, Serves, h.Problem, h.SambaVersion, h.Serves && h.Edition != all.Edition, h.Accounts}
		switch {
		case i < 0:
			continue
		case gateways[i].Away || !gateways[i].Answers:
			g.State, g.Problem = gateways[i].State(), ""
		case !h.Serves && h.Problem == "":
			g.State = Starts
		case !h.Serves:
			g.State = Fails
		case g.Outdated:
			g.State = Behind
		case h.Problem == "":
			g.Problem = accountProblem(all.Users, h.Accounts, numbers)
		}
		st.Gateways = append(st.Gateways, g)
	}
	return st, nil
}

// accountProblem compares the accounts of a machine with those of others, and adds them to these.
func accountProblem(users []admin.SMBUser, own, others map[string]uint32) string {
	for _, u := range users {
		uid, has := own[u.Name]
		if !has {
			return fmt.Sprintf("the gateway's machine has no account %s: run `useradd --uid NUMBER %[1]s` with the same UID on all gateways", u.Name)
		}
		if other, known := others[u.Name]; known && other != uid {
			return fmt.Sprintf("account %s has UID %d on this gateway and %d on another: make them equal with `usermod --uid`", u.Name, uid, other)
		}
		others[u.Name] = uid
	}
	return ""
}

// Unconfirmed returns the gateways that may still serve an earlier configuration. A gateway that does not
// respond may do so while it holds its lock.
func (s *Status) Unconfirmed(locks []ashlar.LockStatus) (names []string) {
	for _, g := range s.Gateways {
		if g.Outdated && slices.ContainsFunc(locks, func(l ashlar.LockStatus) bool { return l.Name == state.GatewayLocks+g.Name }) {
			names = append(names, g.Name)
		}
	}
	return names
}

// shareProblem begins a gateway's problem with one share.
func shareProblem(name string) string { return "cannot serve share " + name + ":" }

// CheckShare fails if gateways serve SMB, and each of them has a problem with a share.
func (s *Status) CheckShare(name string) error {
	return s.checkAny(func(g GatewayStatus) bool { return !strings.Contains(g.Problem, shareProblem(name)) })
}

// CheckUser fails if gateways serve SMB, and none of them has the account of a local user.
func (s *Status) CheckUser(name string) error {
	return s.checkAny(func(g GatewayStatus) bool { _, has := g.Accounts[name]; return has })
}

// checkAny returns the problem of the first serving gateway, unless one of them passes a test.
func (s *Status) checkAny(passes func(GatewayStatus) bool) (err error) {
	for _, g := range s.Gateways {
		if g.State == Serves && passes(g) {
			return nil
		} else if g.State == Serves && err == nil {
			err = fmt.Errorf("gateway %s: %s", g.Name, g.Problem)
		}
	}
	return err
}

// Count returns how many gateways are in one of some states.
func (s *Status) Count(states ...string) (n int) {
	for _, g := range s.Gateways {
		if slices.Contains(states, g.State) {
			n++
		}
	}
	return n
}
