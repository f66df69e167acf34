//go:build integration

package smb

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/integration/address"
)

const (
	patience = 2 * time.Minute
	password = "Sésame 1"
	// passwd is what all machines have as /etc/passwd.
	passwd = "root:x:0:0::/:/bin/sh\nnobody:x:65534:65534::/:/bin/false\nalice:x:2001:100::/absent:/bin/false\nbob:x:2002:100::/absent:/bin/false\n"
	// volume is where the client has it mounted, within withMount.
	volume = "/run/main"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m.Run)) }

// site is three heads with two floating addresses, the users alice and bob, and the shares locks and durable.
type site struct {
	*testing.T
	*address.Machines
	a, b netip.Addr
}

func long(t *testing.T) *testing.T {
	if testing.Short() {
		t.Skip("takes long")
	}
	return t
}

func start(t *testing.T) *site {
	s := configure(t)
	s.sh("ashlar smb enable --name myserver")
	s.whole()
	return s
}

// configure is start without SMB being enabled.
func configure(t *testing.T) *site { return configureWith(t, *sambaFlag) }

// configureWith is configure with a value of the flag -samba.
func configureWith(t *testing.T, samba string) *site {
	harness.Require(t, "ctdbd")
	m := address.StartMachines(t, map[string]string{
		"/etc/passwd": passwd, "/etc/nsswitch.conf": "passwd: files winbind\ngroup: files winbind\nhosts: files dns\n",
		"/var/lib/samba": "", "/var/cache/samba": "", "/etc/samba": "",
	}, useSamba(sambaRoot(t, samba)))
	s := &site{t, m, m.Floating(101), m.Floating(102)}
	for _, o := range append(m.Nodes, m.Client) {
		s.on(o, "mkdir /var/log/samba /var/lib/samba/private; touch /etc/samba/smb.conf")
	}
	s.says("", "ashlar volume create main")
	s.withMount("mkdir -m 777 locks durable")
	s.sh(`
		ashlar share add locks main:/locks; ashlar share add durable main:/durable --mode durable-handles --smb-only
		for u in alice bob; do echo "$PASSWD" | ashlar smb user add $u; done
		for a in $A $B; do ashlar address add $a/24 --interface eth0; done`)
	return s
}

func (s *site) run(name string, f func(*site)) {
	s.Run(name, func(t *testing.T) { f(&site{t, s.Machines, s.a, s.b}) })
}

func (s *site) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// script runs in a machine's directory. It has the addresses in $N1 to $N3, $A and $B, and Samba's clients are alice.
func (s *site) script(on address.Machine, text string) *exec.Cmd {
	limit := 5 * patience
	if testing.Short() {
		limit = harness.HangTimeout
	}
	ctx, cancel := context.WithTimeout(s.Context(), limit)
	s.Cleanup(cancel)
	c := on.Command(ctx, "bash", "-ec", text)
	c.Dir, c.WaitDelay = on.Dir, time.Second
	c.Env = append(c.Env, "LC_ALL=C.UTF-8", "TZ=UTC", "USER=alice", "PASSWD="+password, "A="+s.a.String(), "B="+s.b.String())
	for _, n := range s.Nodes {
		c.Env = append(c.Env, strings.ToUpper(n.Name)+"="+n.Addr.String())
	}
	return c
}

// on runs a script that must succeed.
func (s *site) on(m address.Machine, text string) string {
	s.Helper()
	out, err := s.script(m, text).CombinedOutput()
	if err != nil {
		s.Fatalf("%s: %v:\n%s", text, err, out)
	}
	return string(out)
}

// sh does that at the client.
func (s *site) sh(text string) string {
	s.Helper()
	return s.on(s.Client, text)
}

// withMount does that in a mount of the volume.
func (s *site) withMount(text string) string {
	s.Helper()
	return s.sh(fmt.Sprintf("mkdir -p %[1]s; ashlar mount main %[1]s; trap 'sync %[1]s; cd /; umount -l %[1]s' EXIT; cd %[1]s; %s", volume, text))
}

func (s *site) has(out string, want ...string) {
	s.Helper()
	for _, w := range want {
		if !strings.Contains(out, w) {
			s.Fatalf("%q is not in:\n%s", w, out)
		}
	}
}

// says waits until a script of the client succeeds and prints something.
func (s *site) says(want, text string) {
	s.Helper()
	harness.EventuallySucceeds(s, "the script succeeds", func() error {
		if out, err := s.script(s.Client, text).CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			return fmt.Errorf("%s does not say %q, but (%w):\n%s", text, want, err, out)
		}
		return nil
	})
}

// whole waits until all heads serve, and the cluster can lose one.
func (s *site) whole() {
	s.Helper()
	s.says("", `ashlar smb status --wait; ashlar status --wait; [ $(ashlar smb status | grep -c ' serves') = 3 ]
		for a in $N1 $N2 $N3 $A $B; do smbclient //$a/locks -W MYSERVER -c ls; done`)
}
