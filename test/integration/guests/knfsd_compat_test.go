//go:build integration

package guests

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

var _ = compare(
	comparison{name: "nested-export", run: nestedExport, want: "same handle\nmoved\nlinked\nwritten\nstill locked\nx y"},
	comparison{name: "many-groups", run: manyGroups, want: "4.2 member: yes\n4.2 not a member: no\n4.2 no account: yes\n3 member: yes\n3 not a member: no\n3 no account: yes"},
	comparison{name: "owner-names", run: ownerNames, want: "4300 4301 A::4300:rtcy"},
	comparison{name: "mount3-paths", run: mount3Paths, want: "current: v2\nanna/share: share\nbert/public: public"},
	comparison{name: "same-name", run: sameName, want: "the lock of the first machine is gone"},
	comparison{name: "ino32", run: ino32, want: "4.2: stat 0, getdents 0\n3: stat 0, getdents 0"},
)

// addAccounts adds lines to /etc/passwd and /etc/group of the server's machine and of the guest. The files of
// this machine change only in the mount namespace of the test.
func (s *nfsServer) addAccounts(users, groups string) {
	s.t.Helper()
	for file, lines := range map[string]string{"/etc/passwd": users, "/etc/group": groups} {
		s.Run("echo '%s' >>%s", lines, file)
		if s.cluster == nil {
			continue
		}
		longer := filepath.Join(s.t.TempDir(), "accounts")
		was, err := os.ReadFile(file)
		if err == nil {
			err = os.WriteFile(longer, []byte(lines+"\n"+string(was)), 0o644)
		}
		if err == nil {
			err = unix.Mount(longer, file, "", unix.MS_BIND, "")
		}
		if err != nil {
			s.t.Fatal(err)
		}
		s.t.Cleanup(func() { _ = unix.Unmount(file, unix.MNT_DETACH) })
	}
}

// nestedExport works in a directory that is exported by itself for a while.
func nestedExport(s *nfsServer) string {
	s.local("mkdir -p team/a team/b && echo x >team/a/db && echo x >team/b/one && sync team/a/db team/b/one")
	s.export(".", "no_root_squash", "--squash", "none")
	c := s.newClient()
	four, three, other := c.mount(".", "vers=4.2,lookupcache=none"), c.mount(".", "vers=3,nolock"), s.newClient().mount(".", "vers=4.1")
	signal := "/tmp/nested-" + s.name
	works := s.Start(`await() { until [ -e %[3]s.$1 ]; do sleep 0.1; done; }
cd %[1]s/team/a; exec 3>>db; flock 3; touch %[3]s.locked
await added
ls %[1]s/team/a >/dev/null; test "$(readlink /proc/self/cwd)" = %[1]s/team/a && echo same handle
number=$(stat -c %%i ../b/one); mv ../b/one .; test $(stat -c %%i one) = $number && echo moved
ln db ../b/two && echo linked
exec 4<%[2]s/team/a/db; touch %[3]s.used
await removed
echo y >&3; sync db && echo written
flock -n %[4]s/team/a/db true || echo still locked
dd iflag=direct status=none <&4 | xargs`, four, three, signal, other)
	s.Until(slow, "test -e %s.locked", signal)
	s.export("team/a", "no_root_squash", "--squash", "none")
	s.awaitExport(c, "team/a", true)
	s.Run("touch %s.added", signal)
	s.Until(slow, "test -e %s.used", signal)
	s.unexport("team/a")
	s.awaitExport(c, "team/a", false)
	s.Run("touch %s.removed", signal)
	return works.Wait(slow)
}

// awaitExport waits until the server lists an export, or lists it no more.
func (s *nfsServer) awaitExport(c *nfsClient, dir string, listed bool) {
	s.t.Helper()
	s.Until(slow, `(all=$(%s showmount -e %s) && [[ $all %s *'%s/%s '* ]])`, c.enter, s.address, map[bool]string{true: "==", false: "!="}[listed], s.dir, dir)
}

// manyGroups uses a directory of a user's 20th group. The client sends only 16 groups. The groups that it
// claims count only for a user who has no account on the server.
func manyGroups(s *nfsServer) string {
	var groups, numbers []string
	for gid := 5001; gid <= 5020; gid++ {
		groups, numbers = append(groups, fmt.Sprintf("g%d:x:%[1]d:many", gid)), append(numbers, fmt.Sprint(gid))
	}
	s.addAccounts("many:x:4242:4242::/:/bin/false", strings.Join(groups, "\n"))
	s.local("mkdir -m 770 team && chgrp 5020 team")
	s.export(".", "root_squash", "--manage-gids")
	c := s.newClient()
	return s.Run(`try() { setpriv --reuid $1 --regid $1 --groups $2 mkdir $3/team/$1-$version 2>/dev/null && echo yes || echo no; }
for mount in 4.2:%s 3:%s; do version=${mount%%%%:*}
	echo $version member: $(try 4242 %s ${mount#*:})
	echo $version not a member: $(try 65534 5020 ${mount#*:})
	echo $version no account: $(try 4243 5020 ${mount#*:})
done`, c.mount(".", "vers=4.2"), c.mount(".", "vers=3,nolock"), strings.Join(numbers, ","))
}

// ownerNames has the client send owners as NAME@DOMAIN.
func ownerNames(s *nfsServer) string {
	s.addAccounts("anna:x:4300:4301::/:/bin/false", "team:x:4301:")
	s.Run(`printf '[General]\nDomain = example.com\n[Mapping]\nNobody-User = nobody\nNobody-Group = root\n' >/etc/idmapd.conf`)
	if s.cluster == nil {
		s.Run("mkdir /run/pipes && %s sh -ec 'mount -t rpc_pipefs pipes /run/pipes; rpc.idmapd -S -p /run/pipes'", inKnfsd)
	}
	s.export(".", "no_root_squash", "--squash", "none")
	const parameter = "/sys/module/nfs/parameters/nfs4_disable_idmapping" // read at each mount
	s.Run("echo N >" + parameter)
	dir := s.newClient().mount(".", "vers=4.2")
	s.Run("echo Y >" + parameter)
	entry := s.Run("cd %s && touch f && chown anna:team f && nfs4_setfacl -a A::anna@example.com:r f && nfs4_getfacl f | grep ::4300:", dir)
	return s.local("stat -c '%u %g' f") + " " + entry
}

// mount3Paths mounts directories below an export while root is squashed.
func mount3Paths(s *nfsServer) string {
	s.local(`mkdir -p anna/share bert/public v2 && ln -s v2 current
for dir in anna/share bert/public v2; do basename $dir >$dir/in; sync $dir/in; done
chown -R 1000 anna bert && chmod 750 anna bert`)
	s.export(".", "root_squash")
	s.export("bert/public", "root_squash")
	c := s.newClient()
	s.awaitExport(c, "bert/public", true)
	var seen []string
	for _, path := range []string{"current", "anna/share", "bert/public"} {
		command, point := c.mountCommand(path, "vers=3,nolock")
		_, out := s.Start("%s && cat %s/in", command, point).Status(slow)
		seen = append(seen, path+": "+out)
	}
	return strings.Join(seen, "\n")
}

// sameName mounts from two machines that have one host name. Only Ashlar has an event log to report it in.
func sameName(s *nfsServer) string {
	s.export(".", "no_root_squash", "--squash", "none")
	first, second := s.newClient(), s.newClient()
	second.hostname = first.hostname
	dir, signal := first.mount(".", "vers=4.2"), "/tmp/same-name-"+s.name
	s.Start("flock %s/db sh -c 'touch %s; exec sleep infinity'", dir, signal)
	s.Until(slow, "test -e %s", signal)
	first.setReachable(false) // or it would take the name back
	seen := s.Run("flock -n %s/db echo the lock of the first machine is gone", second.mount(".", "vers=4.2"))
	if s.cluster == nil {
		return seen
	}
	events, clients := s.ashlar("events", "--kind", "client"), s.ashlar("export", "clients")
	if !strings.Contains(events, first.address) || !strings.Contains(events, second.address) || !strings.Contains(events, "unique host name") {
		s.t.Errorf("the events do not name both machines and the remedy:\n%s", events)
	}
	if strings.Contains(clients, first.address) || !strings.Contains(clients, second.address) {
		s.t.Errorf("the list of clients does not show the second machine instead of the first:\n%s", clients)
	}
	return seen
}

// ino32 makes the system calls of a 32-bit program without large file support, and prints their errors.
func ino32(s *nfsServer) string {
	s.local("touch f && sync f")
	s.export(".", "no_root_squash", "--squash", "none")
	s.Run(`cc -o /tmp/old - <<'END'
int printf(const char *, ...);
static char buffer[4096];
static int call(int n, long a, long b, long c) { int r; __asm__ volatile("int $0x80" : "=a"(r) : "a"(n), "b"(a), "c"(b), "d"(c)); return r; }
int main(void) {
	int stat = call(106, (long)"f", (long)buffer, 0), dir = call(5, (long)".", 0, 0), listed;
	while ((listed = call(141, dir, (long)buffer, sizeof buffer)) > 0);
	printf("stat %%d, getdents %%d\n", stat, listed);
	return 0;
}
END`)
	c := s.newClient()
	return s.Run("cd %s && echo 4.2: $(/tmp/old) && cd %s && echo 3: $(/tmp/old)", c.mount(".", "vers=4.2"), c.mount(".", "vers=3,nolock"))
}
