//go:build integration

package smb

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness/advice"
	"github.com/ashlarfs/ashlar/test/integration/address"
)

// underNode runs a script in the mount namespace of a machine's node, so that the node sees its mounts.
func (s *site) underNode(m address.Machine, script string) {
	s.Helper()
	s.on(m, fmt.Sprintf("nsenter --mount --target %d sh -ec '%s'", m.NodePID(), script))
}

// install replaces the programs and libraries of a running machine, as a package manager does.
func (s *site) install(m address.Machine, root string) {
	s.Helper()
	s.underNode(m, "mount -n --bind "+root+"/usr /usr")
	s.check(useSamba(root)(m))
}

func (s *site) sambaVersion(m address.Machine) string {
	return strings.TrimSpace(strings.TrimPrefix(s.on(m, "smbd --version"), "Version "))
}

func (s *site) admin() *advice.Administrator {
	return &advice.Administrator{T: s.T, Run: func(args ...string) (string, error) {
		out, err := s.Client.Command(s.Context(), append([]string{"ashlar"}, args...)...).Output()
		return string(out), err
	}}
}

// The test follows docs/operations/update-samba.md, from this machine's Samba to that of Debian 13. With the flag
// -samba, or on Debian 13, it updates from there to the backports.
func TestSambaIsUpdatedOneGatewayAtATime(t *testing.T) {
	s := configureWith(t, strings.Replace(*sambaFlag, "backports", "debian13", 1))
	s.sh("ashlar smb enable --name myserver")
	s.whole()
	n1, n2, n3 := s.Nodes[0], s.Nodes[1], s.Nodes[2]
	old, root := s.sambaVersion(n1), sambaRoot(t, "debian13")
	if s.sh("chroot "+root+" smbd --version") == s.sh("smbd --version") {
		root = sambaRoot(t, "backports")
	}
	s.sh(`echo text >f; smbclient //$N1/locks -c 'put f'; smbcacls //$N1/locks f --add 'ACL:MYSERVER\bob:DENIED/0/R'`)
	release := s.hold("N3", "report.docx")

	for _, m := range []address.Machine{n1, n2} {
		s.install(m, root)
		problem := fmt.Sprintf("on gateway %s: Samba %s is installed here, but other gateways run %s, ", m.Name, s.sambaVersion(m), old)
		s.says(problem, "ashlar status || true")
		s.says("text", "for a in $A $B; do smbclient //$a/locks -c 'get f -'; done")
	}
	s.has(s.sh("ashlar status || true"), "install the same version on all SMB gateways")
	s.has(s.sh("! smbclient //$A/locks -c 'get report.docx -'"), "SHARING_VIOLATION")
	release() // fails if Samba has restarted on n3

	s.install(n3, root)
	s.says("3", fmt.Sprintf(`ashlar smb status -json | grep -cF '"samba_version": "%s"'`, s.sambaVersion(n3)))
	s.whole()
	s.admin().Healthy()
	s.has(s.sh("smbclient //$A/locks -c 'get f -'; ! smbclient //$B/locks -U bob -c 'get f -'"), "text", "ACCESS_DENIED")
	openDocument(s)
}

// smbd accepts connections without its modules, but refuses every share.
func missingModule(s *site) {
	const module = "$(ls /usr/lib/*/samba/vfs/fileid.so)"
	n2 := s.Nodes[1]
	s.on(n2, `printf '%s\n' 'restrict anonymous = 2' 'server smb encrypt = required' 'server signing = mandatory' \
		'server min protocol = SMB3_11' 'valid users = alice' 'hosts allow = 192.0.2.0/24' >smb-extra.conf
		until grep -q SMB3_11 /run/ashlar/smb/smb.conf; do sleep 0.1; done`)
	s.underNode(n2, "mount -n --bind /dev/null "+module)
	s.says("on gateway n2: smbd cannot open a share (NT_STATUS_BAD_NETWORK_NAME)", "ashlar status || true")
	s.underNode(n2, "umount -n "+module)
	s.on(n2, "rm smb-extra.conf")
	s.whole()
	s.has(s.sh(`! smbclient //$N2/'ashlar-probe$' -c ls`), "BAD_NETWORK_NAME")
}

// The gateway with the middle number serves first, so CTDB's list of nodes grows while it runs.
func TestGatewaysKeepTheirNodeNumbersWhenTheyJoinCTDB(t *testing.T) {
	s := configure(t)
	list := s.sh("ashlar ctdb listnodes")
	number := func(m address.Machine) string { return s.on(m, "ashlar ctdb pnn") }
	first := s.Nodes[slices.IndexFunc(s.Nodes, func(m address.Machine) bool { return number(m) == "1\n" })]
	s.on(first, "echo '[smb]' >>ashlar.toml")
	s.check(first.Signal("ashlar serve", syscall.SIGTERM))
	boot(s, first)
	s.sh("ashlar smb status --wait")
	release := s.hold(strings.ToUpper(first.Name), "report.docx")

	s.sh("ashlar smb enable")
	s.says("", "ashlar smb status --wait; [ $(ashlar smb status | grep -c ' serves') = 3 ]")
	for _, m := range s.Nodes {
		if own, theirs := number(m), s.on(m, "ctdb pnn"); own != theirs {
			t.Errorf("%s has the number %s in ashlar ctdb, and %s in ctdb", m.Name, own, theirs)
		}
		s.has(s.sh(fmt.Sprintf("! smbclient //%s/locks -c 'get report.docx -'", m.Addr)), "SHARING_VIOLATION")
	}
	if now := s.sh("ashlar ctdb listnodes"); now != list {
		t.Errorf("the order of the nodes has changed from\n%sto\n%s", list, now)
	}
	release()
}
