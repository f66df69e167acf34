//go:build integration

package guests

import (
	"path"
	"time"
)

var _ = compare(
	comparison{name: "silent-clients", background: true, run: silentClients, want: "unwanted: written, still locked\nwanted: Input/output error"},
	comparison{name: "stalled-reader", run: stalledReader, want: "written"},
	comparison{name: "full-directory", run: fullDirectory, want: "refused\nwritten"},
)

// silentClients cuts two clients off for longer than their leases. A third client wants the lock of one of them.
func silentClients(s *nfsServer) string {
	s.local("touch unwanted wanted")
	s.export(".", "no_root_squash", "--squash", "none")
	rival, signals := s.newClient().mount(".", "vers=4.2"), "/tmp/silent-"+s.name
	var clients []*nfsClient
	var programs []*Job
	for _, name := range []string{"unwanted", "wanted"} {
		c := s.newClient()
		programs = append(programs, s.Start(`exec 9<>%[1]s/%[2]s; flock 9; touch %[3]s.%[2]s
until [ -e %[3]s.back ]; do sleep 1; done
if error=$(dd if=/dev/zero bs=4k count=1 conv=fsync status=none 2>&1 >&9); then
	flock -n %[4]s/%[2]s true || echo %[2]s: written, still locked
else
	echo "%[2]s:${error##*:}"
fi`, c.mount(".", "vers=4.2"), name, signals, rival))
		s.Until(slow, "test -e %s.%s", signals, name)
		c.setReachable(false)
		clients = append(clients, c)
	}
	s.Start("until flock -n %s/wanted true; do sleep 2; done", rival).Wait(3 * time.Minute) // by then the first lease has ended too
	for _, c := range clients {
		c.setReachable(true)
	}
	s.Run("touch %s.back", signals)
	return programs[0].Wait(3*time.Minute) + "\n" + programs[1].Wait(3*time.Minute)
}

// stalledReader cuts a client off in the middle of large reads. Another client must not wait for it.
func stalledReader(s *nfsServer) string {
	s.local("truncate -s 16M large")
	s.export(".", "no_root_squash", "--squash", "none")
	reader, signals := s.newClient(), "/tmp/stalled-"+s.name
	from, to := reader.mount(".", "vers=3,nolock,nconnect=6"), s.newClient().mount(".", "vers=4.2")
	reading := s.Start("dd if=%s/large of=/dev/null bs=16M iflag=direct status=none; touch %s", from, signals)
	s.Until(slow, `test -e %s || awk '$5 == "%s" { mount = 1 } mount && $1 == "READ:" { exit $2 == 0 }' /proc/self/mountstats`, signals, from)
	reader.setReachable(false)
	got := s.Run("timeout 30 dd if=/dev/zero of=%s/new bs=1M count=1 conv=fsync status=none && echo written", to)
	reader.setReachable(true)
	reading.Wait(slow)
	return got
}

// fullDirectory has one program write in a full directory while another program of the same client writes elsewhere.
func fullDirectory(s *nfsServer) string {
	const size = "8388608"
	s.local("mkdir full")
	if s.cluster == nil {
		s.Run("mount -t tmpfs -o size=1M full %s", path.Join(s.files, "full"))
	} else {
		s.ashlar("quota", "set", s.exportName("full"), "--bytes", "1MiB")
	}
	s.export("full", "no_root_squash,fsid=31", "--squash", "none")
	s.export(".", "no_root_squash", "--squash", "none")
	c := s.newClient()
	full, free := c.mount("full", "vers=4.2,nosharecache"), c.mount(".", "vers=4.2,nosharecache")
	got := s.Run(`fill() { dd if=/dev/zero of=%[1]s/file bs=4k count=1 seek=$1 conv=notrunc,fsync status=none 2>/dev/null; }
dd if=/dev/zero of=%[1]s/file bs=1M count=1 conv=fsync status=none; fill 256 || echo refused
(for i in {1..20}; do fill 256; done) &
dd if=/dev/zero of=%[2]s/file bs=%[3]s count=1 conv=fsync status=none && echo written; wait`, full, free, size)
	// knfsd changes its one verifier after every failed write, so it may receive the data several times.
	sent := s.Run(`awk '$5 == "%s" { mount = 1 } mount && $1 == "bytes:" { print $7; exit }' /proc/self/mountstats`, free)
	if s.cluster != nil && sent != size {
		s.t.Errorf("the client sent %s bytes to write %s", sent, size)
	}
	return got
}
