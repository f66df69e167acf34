package main

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/released"
)

// rotation replaces the CA and the secret, if the release can. It runs before there are keys to wait for.
// That cuts off the mount, which has only the secret, so the cluster starts again.
func (c *making) rotation(ctx context.Context, binary string) error {
	if !c.has("trust rotate") {
		return nil
	}
	key := filepath.Join(c.dir, "rotation.toml")
	if err := c.commands(ctx, "key create rotation --admin --output "+key, "--cluster "+key+" trust rotate --force"); err != nil {
		return err
	}
	return c.restart(ctx, binary)
}

// services makes keys, and by one of them all else that the first release had not.
func (c *making) services(ctx context.Context) error {
	if !c.has("key create") {
		return nil
	}
	pass := filepath.Join(c.dir, "pass")
	if err := os.Mkdir(filepath.Dir(c.Key("ops")), 0o700); err != nil {
		return err
	}
	lines := []string{"key create ops --admin --output " + c.Key("ops")}
	for _, l := range []string{
		"key create reader --volume small --read-only --squash --encrypt --from 127.0.0.0/8 --output " + c.Key("reader"),
		"key create writer --volume small --images default --output " + c.Key("writer"),
		"key create far --volume small --from 192.0.2.0/24 --output " + c.Key("far"),
		"key create lost --volume small --output " + c.Key("lost"),
		"key revoke lost",
		"export add main:/ --to 127.0.0.0/8 --any-port --squash none",
		"export add small:/ --to 192.0.2.0/24 --read-only --xprtsec mtls",
		"export principal add alice@EXAMPLE.TEST 2001:100,27",
		"share add team small:/ --users alice --squash root --encrypt --to 192.0.2.0/24",
		"smb user add alice --password-file " + pass,
		"alert add webhook http://127.0.0.1:9/KEY --name hook --critical",
		"alert set --name stored --after 1h",
		"console user add alice --role operator --password-file " + pass,
		"snapshot schedule add rarely default/disk2 --every 100y --keep 100y",
	} {
		lines = append(lines, "--cluster "+c.Key("ops")+" "+l)
	}
	if c.has("smb privilege grant") {
		lines = append(lines,
			"smb privilege grant alice SeBackupPrivilege",
			"share add homes main:/tree",
			"share add macs main:/tree/group --time-machine --time-machine-size 1GiB",
			"export add small:/ --to 198.51.100.0/24 --manage-gids --ino32")
	}
	if c.has("smb user add --create-account") { // SMB stays disabled, so the machine gets no account
		lines = append(lines, "smb user add carol --create-account --password-file "+pass)
	}
	if c.has("share add --team") {
		lines = append(lines, "share add sales small:/sales --team --users carol")
	}
	if err := c.commands(ctx, lines...); err != nil || !c.has("export published list") {
		return err
	}
	return c.publish(ctx)
}

// publish stores a published directory, which no command can create.
func (c *making) publish(ctx context.Context) error {
	conf, err := client.LoadConfig(c.Key("ops"))
	if err != nil {
		return err
	}
	s, err := client.DialConfig(ctx, conf)
	if err != nil {
		return err
	}
	rules := []admin.ExportRule{{To: "203.0.113.0/24", Squash: admin.SquashNone, UID: ashlar.Nobody, GID: ashlar.Nobody}}
	_, err = admin.PublishDirectory(ctx, s, admin.PublishedDirectory{Volume: "small", Path: "/sales", Client: "worker1", Rules: rules})
	return errors.Join(err, s.Close(ctx))
}

// tenant returns a client of NFS that has a file open and locked.
func (c *making) tenant(ctx context.Context) (m *nfstest.Client, err error) {
	dial := func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", "127.0.0.1:2049")
	}
	if late := harness.Await(ctx, "the export is mounted", func() bool {
		m, err = nfstest.Mount(ctx, nfstest.Config{Name: "stored", Path: "/main", Dial: dial})
		return err == nil
	}); late != nil {
		return nil, errors.Join(late, err)
	}
	f, err := m.Open(ctx, m.Root(), released.Locked, nfstest.How{Create: nfstest.Guarded})
	if err == nil {
		err = f.TryLock(ctx, nfstest.WriteLock, released.LockedAt, 1)
	}
	return m, err
}
