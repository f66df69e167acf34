package node

import (
	"context"
	"errors"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/node/enrol"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// loadCredentials reads the node's certificate and its list of revoked keys.
func (n *Node) loadCredentials() (err error) {
	n.keyRing, err = enrol.Open(config.TrustFile(n.conf.Data), n.conf.Cluster, n.conf.Name, n.conf.Secret)
	if errors.Is(err, ashlar.Corrupt) {
		return cmderr.Hintf(err, "run `ashlar node token` on another node, then `ashlar node join TOKEN` on this node; if this is the cluster's only master, remove the file instead")
	}
	if err != nil {
		return explainStart(err, n.conf.Data)
	}
	return nil
}

// firstSecret returns the secret with which the cluster was created. It signs the tickets of nodes and the NFS
// file handles, which must stay valid across a rotation. Neither gives access without another credential.
func (n *Node) firstSecret() []byte { return vault.Parse(n.keyRing.Secret()).First() }

// renewCertificate keeps the certificate and the revoked keys up to date until ctx ends.
func (n *Node) renewCertificate(ctx context.Context) {
	go n.renewer.Run(ctx)
	if n.conf.Gateway != nil {
		go n.followHosts(ctx, state.AddressPrefix)
		go n.followHosts(ctx, admin.ZoneDocuments)
	}
}

// followHosts makes the renewer check the host names in the certificate whenever a configuration record with the prefix
// changes.
func (n *Node) followHosts(ctx context.Context, prefix string) {
	for last := new(wire.DocumentsReply); ctx.Err() == nil; {
		if n.leader.Call(ctx, &wire.WatchDocuments{Prefix: prefix, Revision: last.Revision}, last) == nil {
			n.renewer.Look()
			continue
		}
		clock.Sleep(ctx, clock.Real, time.Second) // the renewer logs the failure
	}
}

// hostSyntax matches the names and addresses that a certificate can hold.
var hostSyntax = regexp.MustCompile(`^(\*\.)?[a-z0-9:][a-z0-9:_-]*(\.[a-z0-9_-]+)*$`)

// hosts returns the names and addresses at which clients may reach this node.
func (n *Node) hosts(ctx context.Context) ([]string, error) {
	advertised, _, _ := net.SplitHostPort(n.conf.Advertise)
	machine, _ := os.Hostname()
	hosts := []string{n.conf.Name, advertised, machine}
	if n.conf.Gateway != nil {
		floating, _, err := admin.ReadAddresses(ctx, n.conn)
		if err != nil {
			return nil, err
		}
		for _, a := range floating {
			hosts = append(hosts, a.Net.Addr().String())
		}
		zones, _, err := admin.ReadZones(ctx, n.conn)
		if err != nil {
			return nil, err
		}
		for _, z := range zones {
			hosts = append(hosts, z.Name)
		}
		served, _, _ := net.SplitHostPort(n.conf.Gateway.NFS)
		hosts = append(hosts, served)
		own, _ := net.InterfaceAddrs() // they are optional
		for _, a := range own {
			if a, ok := a.(*net.IPNet); ok && a.IP.IsGlobalUnicast() {
				hosts = append(hosts, a.IP.String())
			}
		}
		hosts = append(hosts, n.s3Hosts(zones)...)
	}
	var out []string
	for _, h := range hosts {
		h = strings.ToLower(strings.TrimSuffix(h, "."))
		if hostSyntax.MatchString(h) && !slices.Contains(out, h) && len(out) < wire.HostsMax {
			out = append(out, h)
		}
	}
	return out, nil
}
