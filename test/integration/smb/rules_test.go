//go:build integration

package smb

import "github.com/ashlarfs/ashlar/test/harness"

func rules(s *site) {
	s.sh(`echo text >f; echo "$PASSWD" | ashlar smb user add root
		ashlar share add near main:/locks --to $A/24 --squash root; ashlar share add far main:/locks --to $N3 --to ::/112
		ashlar share add sealed main:/locks --encrypt --squash all`)
	for _, c := range [][2]string{
		{`near -c ls`, "blocks available"},
		{`near -U ROOT -c ls`, "ACCESS_DENIED"},
		{`far -c ls`, "ACCESS_DENIED"},
		{`sealed -m SMB2_10 -c ls`, "ACCESS_DENIED"},
		{`sealed -U root -c 'put f squashed'`, "putting"},
	} {
		s.has(s.sh("smbclient //$N1/"+c[0]+" || true"), c[1])
	}
	s.on(s.Nodes[2], "smbclient //$N1/far -c ls; smbclient //myserver/far -I ::1 -c ls; ! smbclient //127.0.0.1/far -c ls")
	s.has(s.withMount("stat -c %U locks/squashed"), "nobody")
}

// n3 is the client that mistypes. While it is barred the right password tells it nothing, and others come in.
func wrongPasswords(s *site) {
	s.on(s.Nodes[2], python+`held, right = connect("N2", "locks"), os.environ["PASSWD"]
def login(password):
	who.set_password(password)
	try: connect("N2", "locks")
	except Exception as e: return e.args[0]
blocked, tries = 0xc0000418, 0 # STATUS_NTLM_BLOCKED
while login("wrong") != blocked or login(right) != blocked: tries += 1; assert tries < 20
assert tries > 10, tries
held.list("")'`)
	s.sh("smbclient //$N2/locks -c ls")
	harness.EventuallySucceeds(s, "n3 can use the share", func() error { return s.script(s.Nodes[2], "smbclient //$N2/locks -c ls").Run() })
}

// Who has logged in stays, by either sort of address, however many connect after them and say nothing.
func strangers(s *site) {
	s.on(s.Nodes[0], python+`import select, socket
held = [connect(host, "locks") for host in ("N1", "::1")]
idle = []
while len(idle) < 300:
	try: idle.append(socket.create_connection((os.environ["N1"], 445), 0.2))
	except OSError: pass # its queue is full
end = time.time() + 30
while len(select.select(idle, [], [], 0)[0]) < 300 - 256: assert time.time() < end
for c in held + [connect("N1", "locks")]: c.list("")'`)
}
