//go:build integration

package smb

import (
	"bufio"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
)

func TestAllHeadsAreOneServer(t *testing.T) {
	s := start(t)
	s.has(s.on(s.Nodes[1], "ctdb status"), "Number of nodes:3", "OK (THIS NODE)")
	s.run("who may", whoMay)
	s.run("who may no more", whoMayNoMore)
	s.run("rules", rules)
	s.run("symbolic links", symbolicLinks)
	s.run("home directories", homeDirectories)
	s.run("imported home directories", importedHomes)
	s.run("Time Machine", timeMachine)
	s.run("comments", comments)
	s.run("folders move between quotas", movesBetweenQuotas)
	s.run("a user's quota", userQuota)
	s.run("privileges", privileges)
	s.run("a deleted folder is restored", deletedFolder)
	s.run("the trash", restoredFromTheTrash)
	s.run("wrong passwords", wrongPasswords)
	s.run("strangers", strangers)
	s.run("an open document", openDocument)
	s.run("locks of a mount", locksOfAMount)
	s.run("locks of NFS", locksOfNFS)
	s.run("what Windows and Macs keep with a file", keptWithAFile)
	s.run("what can not be kept", notKept)
	s.run("a change is told at another head", func(s *site) {
		s.sh(`smbclient //$N1/locks -c 'mkdir watched'; stdbuf -o0 smbclient //$N1/locks -c 'notify watched' &>told & trap "kill $!" EXIT
			until grep -q news told; do smbclient //$N2/locks -c 'mkdir watched/news; rmdir watched/news'; done`)
	})
	s.run("names", names)
	s.run("leases", func(s *site) {
		s.has(s.sh(fmt.Sprintf("smbtorture //127.0.0.1/durable -p %d smb2.lease.breaking1 smb2.oplock.exclusive2", s.inTurn())),
			"success: breaking1", "success: exclusive2")
	})
	s.run("a share grants no leases by default", func(s *site) {
		s.has(s.sh("smbtorture //$N1/locks smb2.lease.upgrade smb2.oplock.batch1 || true"), "failure: upgrade", "failure: batch1")
	})
	s.run("a durable handle moves with its address", func(s *site) {
		port := s.relay(false, func(i int) (netip.Addr, error) {
			return s.a, s.script(s.Client, "ashlar address move $A "+s.Nodes[i%2].Name).Run()
		})
		s.has(s.sh(fmt.Sprintf("smbtorture //127.0.0.1/durable -p %d smb2.durable-v2-open.reopen2", port)), "success: reopen2")
	})
	s.run("a missing module", missingModule)
	s.run("power loss", func(s *site) {
		s.says("", "ashlar address move $A n1")
		s.copyThrough(&failures[0], s.Nodes[0])
		hasPrivileges(s, "A")
		boot(s, s.Nodes[0])
		hasPrivileges(s, "N1")
	})
}

func whoMay(s *site) {
	s.sh(`echo text >f; smbclient //$N1/locks -c 'put f'
		ashlar share add 'Für Bob' main:/locks --users bob --hidden; ashlar share add pub main:/locks --guest --read-only`)
	for _, c := range [][2]string{
		{`"//$N2/für bob" -U bob -c 'get f -'`, "text"},
		{`"//$N2/für bob" -c ls`, "ACCESS_DENIED"},
		{`//$N3/locks -U alice%wrong -c ls`, "LOGON_FAILURE"},
		{`//$N3/locks -U stranger -c ls`, "ACCESS_DENIED"},
		{`//$N3/pub -U stranger -c 'get f -'`, "text"},
		{`//$N3/pub -c 'put f g'`, "ACCESS_DENIED"},
		{`-L $A -g | grep -c Disk`, "3"},
	} {
		s.has(s.sh("smbclient "+c[0]+" || true"), c[1])
	}
	s.has(s.sh("ashlar share remove PUB; ! smbclient //$N1/pub -c ls"), "BAD_NETWORK_NAME")
	s.has(s.sh("ashlar smb user remove bob; ! smbclient //$N1/locks -U bob -c ls"), "LOGON_FAILURE")
	s.sh(`echo "$PASSWD" | ashlar smb user add bob`)
	s.has(s.sh(`echo "$PASSWD" | ashlar smb user add carol --create-account=false`), "has no account carol")
	s.sh("ashlar smb user remove carol")
	s.has(s.sh(`! echo "$PASSWD" | ashlar smb user add carol`), "cannot log in yet", "install libnss-systemd") // nsswitch.conf lacks it
	s.sh("ashlar smb user remove carol")
}

func whoMayNoMore(s *site) {
	s.withMount("mkdir -m 777 locks/narrow")
	s.sh("ashlar share add narrow main:/locks/narrow")
	for _, c := range [][2]string{
		{"share set narrow --users alice", "alice"},
		{"share set narrow --read-only", ""},
		{"smb user remove bob", "alice"},
	} {
		s.sh("ashlar share set narrow --clear users --read-only=false --force")
		s.sh(python + fmt.Sprintf(`held = {}
for name in "alice", "bob":
	who.set_username(name); c = connect("N2", "narrow")
	held[name] = c, c.create(name, DesiredAccess=3, ShareAccess=7, CreateDisposition=3)
def writes(c, f):
	try: return c.write(f, b"a", 0)
	except Exception: return False
assert all(writes(*h) for h in held.values()) and os.system("ashlar %s") == 0
end = time.time() + 30
while (left := [n for n in held if writes(*held[n])]) != %q.split(): assert time.time() < end, left'`, c[0], c[1]))
	}
	s.withMount("rm -r locks/narrow")
	s.sh(`echo "$PASSWD" | ashlar smb user add bob`)
	s.says("share narrow: the directory main:/locks/narrow does not exist", "ashlar status || true")
	s.sh("ashlar share remove narrow")
}

// python begins a program that has Samba's client library. Debian's samba depends on both.
const python = `exec /usr/bin/python3 -uc '
import os, sys, time
from samba import credentials
from samba.samba3 import libsmb_samba_internal as smb, param
lp, who = param.get_context(), credentials.Credentials()
lp.load("/etc/samba/smb.conf")
who.guess(lp)
def connect(host, share): return smb.Conn(os.environ.get(host, host), share, lp, who)
`

// hold opens a file at a head as an editor does, for nobody else, until release.
func (s *site) hold(head, name string) (release func()) {
	c := s.script(s.Client, python+fmt.Sprintf(`c = connect(%q, "locks")
f = c.create(%q, DesiredAccess=3, ShareAccess=0, CreateDisposition=3)
c.write(f, b"draft", 0); print("open"); sys.stdin.read(); c.close(f)'`, head, name))
	c.Stderr = os.Stderr
	in, err := c.StdinPipe()
	s.check(err)
	out, err := c.StdoutPipe()
	s.check(err)
	s.check(c.Start())
	s.Cleanup(func() { _ = c.Wait() }) // it is killed, or was waited for
	_, err = bufio.NewReader(out).ReadString('\n')
	s.check(err)
	return func() {
		s.check(in.Close())
		s.check(c.Wait())
	}
}

func openDocument(s *site) {
	release := s.hold("N1", "report.docx")
	s.has(s.sh("! smbclient //$N2/locks -U bob -c 'get report.docx -'"), "SHARING_VIOLATION")
	s.has(s.on(s.Nodes[2], "smbstatus -s /run/ashlar/smb/smb.conf"), "report.docx")
	release()
	s.has(s.sh("smbclient //$N2/locks -U bob -c 'get report.docx -'"), "draft")
}

// The quota shrinks under an open file, which the mount finds out when that is closed.
func notKept(s *site) {
	s.sh("smbclient //$N1/locks -c 'mkdir tight'; ashlar quota set main:/locks/tight --bytes 1GiB")
	s.has(s.sh(python+`c = connect("N1", "locks")
f = c.create("tight\\f", DesiredAccess=3, CreateDisposition=3)
c.write(f, b"a", 0); os.system("ashlar quota set main:/locks/tight --bytes 1KiB")
try: c.write(f, b"x" * 500000, 0); c.close(f)
except Exception as e: print(hex(e.args[0]))'`), "0xc000007f") // STATUS_DISK_FULL
}

func locksOfAMount(s *site) {
	for share, want := range map[string]string{"locks": "FILE_LOCK_CONFLICT", "durable": "record"} {
		s.has(s.withMount(fmt.Sprintf(`echo record >%[1]s/db; /usr/bin/python3 -c '
import fcntl, subprocess, sys
f = open("%[1]s/db", "r+"); fcntl.lockf(f, fcntl.LOCK_EX); subprocess.run(sys.argv[1:])' smbclient //$N1/%[1]s -c 'get db -'`, share)), want)
	}
}

func keptWithAFile(s *site) {
	s.sh(`echo text >f; head -c 60000 /dev/urandom >stream; head -c 1000000 /dev/urandom >fork
		{ printf 'AFP\0\0\0\1\0\0\0\0\0\200\0\0\0TEXTttxt'; head -c 36 /dev/zero; } >finder
		smbclient //$N1/locks -c 'put f kept; put stream kept:com.apple.quarantine; put finder kept:AFP_AfpInfo; put fork kept:AFP_Resource; setmode kept +h'
		smbcacls //$N1/locks kept --add 'ACL:MYSERVER\bob:DENIED/0/R'
		smbclient //$N2/locks -c 'get kept:com.apple.quarantine stream2; get kept:AFP_AfpInfo finder2; get kept:AFP_Resource fork2'
		for f in stream finder fork; do cmp $f ${f}2; done`)
	s.has(s.sh("smbcacls //$N2/locks kept; smbclient //$N2/locks -c 'allinfo kept'; ! smbclient //$N3/locks -U bob -c 'get kept -'"),
		`MYSERVER\bob:DENIED`, "attributes: H", "ACCESS_DENIED")
	s.has(s.sh("! smbclient //$N1/locks -c 'put fork kept:long'"), "NT_STATUS") // and is not cut short unseen
}

func names(s *site) {
	dir := filepath.Join(s.Client.Dir, "names")
	s.check(os.Mkdir(dir, 0o755))
	for _, name := range []string{
		"caf\u00e9", "cafe\u0301", "Straße", "Привет", "Ελλάδα", "日本語のファイル", "한글", "\u1112\u1161\u11ab", "مرحبا", "שלום", "हिन्दी", "ไทย", "🙂𝔘",
		"a  b", ".dot", "100% [x] #1; 'y'", "mac\uf022colon", fmt.Sprintf("%0250d", 1),
	} {
		s.check(os.WriteFile(filepath.Join(dir, name), []byte(name), 0o644))
	}
	s.has(s.sh(`smbclient //$N1/locks -c 'prompt; recurse; mput names'; mkdir back; cd back
		smbclient //$N2/locks -c 'prompt; recurse; mget names'; diff -r names ../names
		smbclient //$N3/locks -c 'get NAMES/пРИВЕТ found'; echo "found $(cat found)"`), "found Привет")
	s.withMount("diff -r locks/names " + dir)
}
