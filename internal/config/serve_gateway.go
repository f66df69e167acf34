package config

import (
	"cmp"
	"fmt"
	"net"
)

// gateway reads where targets are served.
func (f *serveFile) gateway(c *Serve, src *source, a *all) {
	if c.Gateway == nil {
		if g := f.Gateway; len(g.Portals)+len(g.Announce)+len(g.NFS+g.NFSCertificate+g.NFSKey)+g.Recovery > 0 || g.Connections != nil || g.NFS3 != nil || g.NFSDelegations != nil || g.isSet() {
			a.addf(src.at("gateway"), "gateway", "add gateway to roles, or remove the [gateway] section", "this node has gateway settings but not the gateway role")
		}
		if f.SMB != nil {
			a.addf(src.at("smb"), "smb", "add gateway to roles, or remove the [smb] section", "this node has SMB settings but not the gateway role")
		}
		return
	}
	if f.SMB != nil {
		c.Gateway.SMB = cmp.Or(f.SMB.Enabled, new(true))
	}
	c.Gateway.Portals, c.Gateway.Announce, c.Gateway.Connections = f.Gateway.Portals, f.Gateway.Announce, 1
	if n := f.Gateway.Connections; n != nil {
		c.Gateway.Connections = *n
		if *n < 1 || *n > ConnectionsMax {
			a.addf(src.at("gateway.connections"), "gateway.connections", fmt.Sprintf("use a number from 1 to %d", ConnectionsMax), "%d is out of range", *n)
		}
	}
	if c.Gateway.Recovery = f.Gateway.Recovery; f.Gateway.Recovery < 0 || f.Gateway.Recovery > 2 {
		a.addf(src.at("gateway.recovery"), "gateway.recovery", "the error recovery level must be 0, 1 or 2", "%d is out of range", f.Gateway.Recovery)
	}
	if len(c.Gateway.Portals) == 0 {
		c.Gateway.Portals = []string{DefaultPortal}
	}
	c.Gateway.NoNFS3 = f.Gateway.NFS3 != nil && !*f.Gateway.NFS3
	c.Gateway.NoNFSDelegations = f.Gateway.NFSDelegations != nil && !*f.Gateway.NFSDelegations
	c.Gateway.NFS = cmp.Or(f.Gateway.NFS, nfsBeside(c.Gateway.Portals))
	if _, err := checkAddr(c.Gateway.NFS, true); err != nil {
		a.addf(src.at("gateway.nfs"), "gateway.nfs", `use host:port, such as ":2049"`, "%v", err)
	}
	if g := f.Gateway; g.NFSCertificate != "" {
		c.Gateway.NFSCertificate, c.Gateway.NFSKey = src.resolve(g.NFSCertificate), src.resolve(cmp.Or(g.NFSKey, g.NFSCertificate))
	} else if g.NFSKey != "" {
		a.addf(src.at("gateway.nfs_key"), "gateway.nfs_key", "set nfs_certificate to the certificate file", "a key is set without a certificate")
	}
	f.Gateway.validate(c.Gateway, src, a)
	for _, p := range c.Gateway.Portals {
		if _, err := checkAddr(p, true); err != nil {
			a.addf(src.at("gateway.portals"), "gateway.portals", `use host:port, such as "10.0.0.1:3260"`, "%v", err)
		}
	}
	for _, p := range c.Gateway.Announce {
		if host, err := checkAddr(p, false); err != nil || unspecified(host) {
			a.addf(src.at("gateway.announce"), "gateway.announce", `use a host:port that initiators can reach, such as "10.0.0.1:3260"`, "invalid value %q", p)
		}
	}
}

// nfsBeside is where NFS is served if nothing is said: where iSCSI is, at the usual port.
func nfsBeside(portals []string) string {
	host, _, _ := net.SplitHostPort(portals[0]) // was checked, or will be
	return net.JoinHostPort(host, DefaultNFSPort)
}
