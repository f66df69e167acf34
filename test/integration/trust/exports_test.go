//go:build integration

package trust

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/krb5/krb5test"
	"github.com/ashlarfs/ashlar/test/harness"
)

const nfsProgram, authTLS = 100003, 7

// nfsDialer returns what connects to a gateway as tlshd would, by the files of a new key.
func (c *cluster) nfsDialer(at, name string, flags ...string) func(context.Context) (net.Conn, error) {
	dir := c.TempDir()
	c.run("export", "tls-files", c.key(name, flags...), dir)
	pair, err := tls.LoadX509KeyPair(dir+"/certificate.pem", dir+"/key.pem")
	c.check(err)
	authority, err := os.ReadFile(dir + "/authority.pem")
	c.check(err)
	conf := &tls.Config{ServerName: at, RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{pair}}
	conf.RootCAs.AppendCertsFromPEM(authority)
	return func(ctx context.Context) (net.Conn, error) {
		raw, err := new(net.Dialer).DialContext(ctx, "tcp", at+":2049")
		if err != nil {
			return nil, err
		}
		conn := tls.Client(raw, conf)
		if _, err = oncrpc.NewClient(raw).Do(ctx, &oncrpc.Call{Program: nfsProgram, Version: 4, Flavor: authTLS}, nil); err == nil {
			err = conn.HandshakeContext(ctx)
		}
		if err != nil {
			return nil, errors.Join(err, raw.Close())
		}
		return conn, nil
	}
}

func TestExportsAskForKeysAndTickets(t *testing.T) {
	at := fmt.Sprintf("127.51.%d.%d", os.Getpid()>>8&0xff, os.Getpid()&0xff)
	c := start(t, "--portal", at+":3260")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	exports, keytab := filepath.Join(c.Dir, "exports"), filepath.Join(c.Dir, "keytab")
	c.check(os.WriteFile(exports, []byte("/main 127.0.0.0/8(rw,insecure,no_root_squash,sec=sys:krb5p,xprtsec=mtls)\n"), 0o600))
	c.check(os.WriteFile(keytab, krb5test.Keytab(t, "password"), 0o600))
	for _, x := range []struct {
		command, says string
		fails         bool
	}{
		{"import " + exports + " --map /main=main:/", "export keytab set", false},
		{"list", "sec=sys:krb5p, xprtsec=mtls", false},
		{"add main:/ --to ALL --sec kerberos", "sys:krb5:krb5i:krb5p", true},
		{"keytab set " + exports, "not a keytab", true},
		{"keytab set " + keytab, "aes256", false},
		{"keytab list -json", "nfs/nas@EXAMPLE.TEST", false},
		{"keytab remove", "no longer accept Kerberos tickets", false},
		{"principal add alice 1:1", "NAME@REALM", true},
		{"principal add host/a@EXAMPLE.TEST 2001", "2001:100", true},
		{"principal add host/a@EXAMPLE.TEST 2001:100,27,44", "is mapped to", false},
		{"principal list", "27 44", false},
		{"principal remove host/a@EXAMPLE.TEST", "removed the mapping", false},
	} {
		if out, err := c.try(c.admin, strings.Fields("export "+x.command)...); (err != nil) != x.fails || !strings.Contains(out, x.says) {
			t.Errorf("export %s: %v\n%s", x.command, err, out)
		}
	}

	create := func(name string, dial func(context.Context) (net.Conn, error)) error {
		m, err := nfstest.Mount(ctx, nfstest.Config{Name: name, Path: "/main", Dial: dial})
		c.check(err)
		defer m.Abandon()
		_, err = m.Open(ctx, m.Root(), name, nfstest.How{Create: nfstest.Guarded})
		return err
	}
	laptop := c.nfsDialer(at, "laptop", "--volume", "main")
	c.check(create("laptop", laptop))
	if create("reader", c.nfsDialer(at, "reader", "--all-volumes", "--read-only")) == nil {
		t.Error("a key that only reads has made a file")
	}
	conn, err := laptop(ctx)
	c.check(err)
	rpc := oncrpc.NewClient(conn)
	defer rpc.Close()
	call := func() error {
		_, err := rpc.Do(ctx, &oncrpc.Call{Program: nfsProgram, Version: 4, Procedure: 1}, make([]byte, 12))
		return err
	}
	c.check(call())
	c.run("key", "revoke", "laptop")
	began := time.Now()
	harness.Eventually(c, "the key is refused", func() bool { return errors.Is(call(), oncrpc.ErrRefused) })
	t.Logf("a key is refused %v after it was revoked", time.Since(began))
}
