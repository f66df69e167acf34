//go:build linux

package smb

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
)

// Administrator is who may add computers to a domain.
type Administrator struct{ User, Password string }

// Here reports whether this process can act for a cluster's SMB gateway on this machine, as Join and Leave do.
func Here(cluster ashlar.ClusterID) error {
	if own, err := client.LoadConfig(clientFile); err != nil || own.Cluster != cluster {
		return ashlar.E("domain", ashlar.Invalid, "", errors.New("run this command as root on a gateway that serves SMB; `ashlar smb status` lists those gateways"))
	}
	return installed(true)
}

// Join creates an account for a server in its realm, and returns the domain's short name. CTDB copies the account's
// password to all SMB gateways. Join does not update the DNS, which would get the addresses of this machine.
func Join(ctx context.Context, server admin.SMBServer, by Administrator) (workgroup string, err error) {
	out, err := by.ads(ctx, server, "workgroup")
	_, after, found := strings.Cut(out, "Workgroup: ")
	if err != nil || !found {
		return "", errors.Join(fmt.Errorf("cannot find a domain controller for %s; check that /etc/resolv.conf names a DNS server that resolves the domain", server.Realm), err)
	}
	server.Workgroup, _, _ = strings.Cut(after, "\n")
	if err := server.Check(); err != nil {
		return "", err
	}
	_, err = by.ads(ctx, server, "join", "--no-dns-updates")
	return server.Workgroup, err
}

// Leave removes that account.
func Leave(ctx context.Context, server admin.SMBServer, by Administrator) error {
	_, err := by.ads(ctx, server, "leave")
	return err
}

// ads runs net(8) with the gateway's configuration, as another server.
func (a Administrator) ads(ctx context.Context, server admin.SMBServer, args ...string) (string, error) {
	conf := fmt.Sprintf("%s.%d", confFile, os.Getpid())
	if err := os.WriteFile(conf, []byte("[global]\ninclude = "+confFile+"\n"+identity(server)), 0o600); err != nil {
		return "", err
	}
	defer os.Remove(conf)
	c := command(ctx, append([]string{"net", "-s", conf, "--user=" + a.User, "ads"}, args...)...)
	c.Env = append(c.Env, "PASSWD="+a.Password)
	return output(c)
}
