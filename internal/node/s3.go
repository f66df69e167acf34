package node

import (
	"context"
	"net"
	"net/netip"
	"slices"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	s3service "github.com/ashlarfs/ashlar/internal/gateway/s3/service"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/volume/bucket"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// newS3 returns the S3 service of a gateway whose session is c.
func (n *Node) newS3(c *client.Client) *s3service.Service {
	settings := n.conf.Gateway.S3
	conf := s3service.Config{
		Name: n.conf.Name, Certificate: n.certificate(settings.Certificate, settings.Key), Domains: settings.Domains,
		OwnCertificate: settings.Certificate != "",
		Connections:    n.files.s3, Cluster: n.conf.Cluster, Secret: n.keyRing.Secret, Documents: c, Logger: n.log, Meter: &n.meter,
		Dial: func(ctx context.Context) (*bucket.Store, error) {
			return plumbing.DialBuckets(ctx, n.ClientConfig(state.S3Sessions), func(name string, m *wire.DirectFiles) (object.ChunkFile, error) {
				return chunkstore.OpenBeside(name, m)
			})
		},
	}
	conf.Host, _, _ = net.SplitHostPort(n.conf.Advertise) // the configuration is validated
	conf.HTTP, conf.HTTPS = n.conf.Gateway.S3Addresses()
	return s3service.New(conf)
}

// s3Hosts returns the additional names and addresses that the node's certificate needs for S3.
func (n *Node) s3Hosts(zones []admin.Zone) (hosts []string) {
	_, https := n.conf.Gateway.S3Addresses()
	if https == "" {
		return nil
	}
	domains := slices.Clone(n.conf.Gateway.S3.Domains)
	host, _, _ := net.SplitHostPort(https)
	switch ip, _ := netip.ParseAddr(host); {
	case host == "" || ip.IsUnspecified():
		hosts = append(hosts, "localhost", "127.0.0.1")
	case ip.IsLoopback():
		hosts, domains = append(hosts, host), append(domains, "localhost")
	default:
		hosts = append(hosts, host)
	}
	for _, z := range zones {
		domains = append(domains, z.Name)
	}
	for _, d := range domains {
		hosts = append(hosts, d, "*."+d)
	}
	return hosts
}
