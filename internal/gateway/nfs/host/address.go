package host

import "net/netip"

// While an address is at another gateway, its clients resend their calls there and continue. The copies that are
// still waiting here must not run when the address returns (I-7). A handover fences only the clients that this
// gateway was serving, so the connections are also fenced by their address.

// FenceAddress stops serving the existing connections to an address. The caller is about to acquire it.
func (h *Host) FenceAddress(at netip.Addr) { h.fenceAddress(at, h.epoch.Add(1)) }

// HasAddress reports whether an address is on this machine, and otherwise fences its connections.
// That covers the addresses that another program moves.
func (h *Host) HasAddress(at netip.Addr) bool {
	epoch := h.epoch.Add(1) // first, because the address may arrive right after the check
	local := h.Local(at)
	if !local {
		h.fenceAddress(at, epoch)
	}
	return local
}

func (h *Host) fenceAddress(at netip.Addr, epoch uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.minEpochs[at] = max(h.minEpochs[at], epoch)
}
