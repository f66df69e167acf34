//go:build integration

package guests

import (
	"encoding/base64"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/integration/address"
)

// newBareSite returns a site that exports nothing, with one guest.
func newBareSite(t *testing.T, o Options) (*site, *Guest) {
	s := &site{Heads: address.StartHeads(t, bridge), t: t}
	s.here = s.Mount()
	s.Ashlar("export", "remove", "main:/")
	g := Boot(t, "one", o)
	g.Run("ip address add %s dev eth0 && echo %s nas.example.test >>/etc/hosts", s.Client(g.number), s.Address)
	return s, g
}

// export makes a directory for everybody, and exports it.
func (s *site) export(dir string, flags ...string) {
	s.t.Helper()
	s.must(os.Mkdir(filepath.Join(s.here, dir), 0o777))
	s.must(os.Chmod(filepath.Join(s.here, dir), 0o777))
	s.Ashlar(append([]string{"export", "add", "main:/" + dir, "--to", "ALL"}, flags...)...)
}

// outlives has a shell of a guest hold a lock in an export, and do what fails if it is done twice, while the address moves.
func (s *site) outlives(g *Guest, shell, dir string) {
	s.t.Helper()
	works := g.Start(`%s -ec 'cd /%s; exec 3>>log; flock 3
for ((n = 1; ; n++)); do mkdir a; rmdir a; echo $n >&3; sync log; : >/tmp/worked; if [ -e /tmp/stop ]; then break; fi; done
seq $n | cmp - <(dd if=log iflag=direct)' || { touch /tmp/failed; exit 1; }`, shell, dir)
	goesOn := func() {
		g.Run("for _ in 1 2; do rm -f /tmp/worked; until [ -e /tmp/worked -o -e /tmp/failed ]; do sleep 0.1; done; done")
	}
	goesOn()
	f, err := os.OpenFile(filepath.Join(s.here, dir, "log"), os.O_RDWR, 0)
	s.must(err)
	defer f.Close()
	lock := func() error {
		return syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK})
	}
	for _, how := range []string{"moved", "kill -9"} {
		mend, began := s.Move(how), time.Now()
		goesOn()
		s.t.Logf("%s, %s: two more rounds after %.1f s", dir, how, time.Since(began).Seconds())
		if err := lock(); !errors.Is(err, syscall.EAGAIN) {
			s.t.Fatalf("%s: the guest has its lock no more (%v): %s", how, err, works.Wait(time.Second))
		}
		mend()
	}
	g.Run("touch /tmp/stop")
	works.Wait(slow)
	g.Run("rm /tmp/stop /tmp/worked")
	s.must(lock())
}

// startKDC makes a guest the KDC of a realm and a machine in it, on which alice and bob have tickets. It returns the
// gateways' keytab.
func (g *Guest) startKDC(encryption string) (keytab string) {
	g.t.Helper()
	g.Run(`set -e; rm -f /etc/krb5kdc/kdc.conf; mkdir -p /etc/krb5kdc /var/lib/krb5kdc /run/rpc_pipefs
cat >/etc/krb5.conf <<END
[libdefaults]
default_realm = EXAMPLE.TEST
permitted_enctypes = %[1]s
dns_lookup_kdc = false
dns_canonicalize_hostname = false
[realms]
EXAMPLE.TEST = {
kdc = 127.0.0.1
master_key_type = %[1]s
supported_enctypes = %[1]s:normal
}
END
printf '%%s: files\n' hosts passwd group >/etc/nsswitch.conf
printf '[General]\nDomain = example.test\n' >/etc/idmapd.conf
printf '%%s::/:/bin/bash\n' alice:x:2001:100 bob:x:2002:100 >>/etc/passwd
kdb5_util create -s -P master
add() { printf 'addprinc -randkey %%s\nktadd -k %%s %%s\n' $1 $2 $1; }
{ add nfs/nas.example.test /tmp/nas; add host/one /etc/krb5.keytab; add alice /tmp/users; add bob /tmp/users; } | kadmin.local
krb5kdc
for u in alice:2001 bob:2002; do /usr/bin/kinit* -kt /tmp/users -c /tmp/krb5cc_${u#*:} ${u%%:*}; chown ${u#*:} /tmp/krb5cc_${u#*:}; done
modprobe -a nfsv4 rpcsec_gss_krb5; mount -t rpc_pipefs pipes /run/rpc_pipefs; rpc.gssd -p /run/rpc_pipefs`, encryption)
	b, err := base64.StdEncoding.DecodeString(g.Run("base64 /tmp/nas"))
	keytab = filepath.Join(g.t.TempDir(), "keytab")
	if err = errors.Join(err, os.WriteFile(keytab, b, 0o600)); err != nil {
		g.t.Fatal(err)
	}
	return keytab
}

// Shells of users. The last has no ticket.
const (
	alice   = "setpriv --reuid 2001 --regid 100 --clear-groups bash"
	bob     = "setpriv --reuid 2002 --regid 100 --clear-groups bash"
	mallory = "setpriv --reuid 2003 --regid 100 --clear-groups bash"
)

// usesKerberos leaves the export krb5p mounted.
func (s *site) usesKerberos(g *Guest, encryption string) {
	s.Ashlar("export", "keytab", "set", g.startKDC(encryption))
	s.Ashlar("export", "principal", "add", "alice@EXAMPLE.TEST", "2001:100,27")
	for _, sec := range []string{"krb5", "krb5i", "krb5p"} {
		s.export(sec, "--sec", sec, "--squash", "none")
		g.Until(slow, "mkdir -p /%[1]s && mount -o vers=4.2,sec=%[1]s nas.example.test:/main/%[1]s /%[1]s", sec)
		s.confides(g, alice, "/"+sec, sec == "krb5p")
	}
	g.Run(`set -ex; cd /krb5p; %s -ec 'umask 77; echo hers >alice; chown alice alice'; %s -c 'touch bob && ! cat alice'; %s -c '! ls'
touch root; test "$(stat -c %%u:%%g alice bob root | xargs)" = '2001:100 65534:65534 65534:65534'; ! cat alice`, alice, bob, mallory)
	g.Run("for o in vers=4.2,sec=sys vers=4.2,sec=krb5i; do ! mount -o $o nas.example.test:/main/krb5p /mnt || exit; done")
	for _, options := range []string{"vers=4.1", "vers=3,nolock"} { // which find the flavor by themselves
		g.Run("mount -o %s nas.example.test:/main/krb5p /mnt && grep ' /mnt .*sec=krb5p' /proc/mounts && %s -c 'grep hers /mnt/alice' && umount /mnt", options, alice)
	}
	// The machine looks after its state by Kerberos, also of what it mounts without.
	s.export("sys")
	g.Until(slow, "mount -o vers=4.2,sec=sys nas.example.test:/main/sys /mnt")
	g.Run("flock /mnt/f true && flock -n /mnt/f true && umount /mnt /krb5 /krb5i")
}

func TestAKernelUsesKerberos(t *testing.T) {
	s, g := newBareSite(t, Options{})
	s.usesKerberos(g, "aes256-cts-hmac-sha1-96")
	s.outlives(g, alice, "krb5p")
}

func TestANewerKernelUsesKerberos(t *testing.T) {
	s, g := newBareSite(t, newer(t))
	s.usesKerberos(g, "aes256-cts-hmac-sha384-192")
	s.outlives(g, alice, "krb5p")
}

func newer(t *testing.T) Options {
	if !long {
		t.Skip("make test-long STAGE=guests-long runs this test")
	}
	return Options{Newer: true}
}

func TestANewerKernelUsesTLS(t *testing.T) {
	s, g := newBareSite(t, newer(t))
	dir := t.TempDir()
	s.Ashlar("key", "create", "web", "--volume", "main", "--squash", "--output", dir+"/web.toml")
	section := s.Ashlar("export", "tls-files", dir+"/web.toml", dir)
	for _, name := range []string{"authority.pem", "certificate.pem", "key.pem"} {
		g.Put(filepath.Join(dir, name), "/etc/"+name)
	}
	g.Run("chmod 644 /etc/*.pem && chmod 600 /etc/key.pem && echo '%s' >/etc/tlshd.conf && modprobe tls", strings.ReplaceAll(section, dir, "/etc"))
	g.Start("tlshd -s 2>/dev/console")
	for _, mode := range []string{"none", "tls", "mtls"} { // all at once: none may take the connection of another
		s.export(mode, "--xprtsec", mode, "--squash", "none")
		g.Until(slow, "mkdir -p /%[1]s && mount -o vers=4.2,xprtsec=%[1]s %[2]s:/main/%[1]s /%[1]s", mode, s.Address)
		s.confides(g, "bash", "/"+mode, mode != "none")
	}
	g.Run(`touch /tls/f /mtls/f && test "$(stat -c %%u /tls/f /mtls/f | xargs)" = '0 65534'`)
	g.Run("for o in vers=4.2 vers=4.2,xprtsec=tls vers=3,nolock; do ! mount -o $o %s:/main/mtls /mnt || exit; done", s.Address)
	g.Run("mount -o vers=3,nolock,xprtsec=mtls %s:/main/mtls /mnt", s.Address)
	s.confides(g, "bash", "/mnt", true)
	g.Run("umount /mnt /none /tls")
	s.outlives(g, "bash", "mtls")
	s.Ashlar("key", "revoke", "web")
	g.Until(slow, "touch /mtls/f 2>&1 | grep 'Permission denied'")
}
