package clientstate

import "net/netip"

// While an address is at another gateway, its clients resend their calls there and continue. The copies that are
// still waiting here must not run when the address returns (I-7). A handover fences only the clients that this
// gateway was serving, so the connections are also fenced by their address.

// FenceAddress stops serving the existing connections to an address. The caller is about to acquire it.
func (mgr *Manager) FenceAddress(at netip.Addr) { mgr.fenceAddress(at, mgr.epoch.Add(1)) }

// HasAddress reports whether an address is on this machine, and otherwise fences its connections.
// That covers the addresses that another program moves.
func (mgr *Manager) HasAddress(at netip.Addr) bool {
	epoch := mgr.epoch.Add(1) // first, because the address may arrive right after the check
	local := mgr.Local(at)
	if !local {
		mgr.fenceAddress(at, epoch)
	}
	return local
}

func (mgr *Manager) fenceAddress(at netip.Addr, epoch uint64) {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	mgr.minEpochs[at] = max(mgr.minEpochs[at], epoch)
}
