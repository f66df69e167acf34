package smb

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"regexp"
	"strings"
	"testing"
)

// inTurn returns a port of the client's own at which connections lead to n1 and n2 in turn.
func (s *site) inTurn() int {
	return s.relay(true, func(i int) (netip.Addr, error) { return s.Nodes[i%2].Addr, nil })
}

// relay returns a port of the client's own whose connections lead where route says. Only with hangUp do
// heads hear of their end.
func (s *site) relay(hangUp bool, route func(i int) (netip.Addr, error)) int {
	var ln net.Listener
	s.check(s.Client.Inside(func() (err error) {
		ln, err = net.Listen("tcp", "127.0.0.1:0")
		return err
	}))
	s.Cleanup(func() { s.check(ln.Close()) })
	pass := func(to, from net.Conn) {
		if hangUp {
			defer to.Close()
		}
		_, _ = io.Copy(to, from) // the client tells
	}
	go func() {
		_ = s.Client.Inside(func() error { // the client tells
			for i := 0; ; i++ {
				from, err := ln.Accept()
				if err != nil {
					return err
				}
				head, err := route(i)
				if err != nil {
					return from.Close()
				}
				to, err := net.Dial("tcp", head.String()+":445")
				if err != nil {
					return from.Close()
				}
				go pass(to, from)
				go pass(from, to)
			}
		})
	}()
	return ln.Addr().(*net.TCPAddr).Port
}

// local starts a Samba at the client that has the heads' configuration, without CTDB and on the local disk, and
// also the share plain, which has Samba's defaults.
func (s *site) local() {
	s.sh(`from=` + s.Nodes[0].Own("/run") + `/ashlar/smb; mkdir -p /run/ashlar/smb; cd /run/ashlar/smb
		mkdir -p lock cache state private volumes/main; mkdir -m 777 volumes/main/{locks,durable,plain}; cp $from/smbpasswd .
		sed 's/clustering = yes/clustering = no/' $from/smb.conf >smb.conf
		printf '[plain]\npath = %s\nread only = no\n' $PWD/volumes/main/plain >>smb.conf
		smbd --daemon -s $PWD/smb.conf`)
	s.says("", "smbclient //127.0.0.1/plain -c ls")
}

var verdict = regexp.MustCompile(`(?m)^(success|failure|error|skip): (\S+)(?: \[\n.*)?`)

const suites = `acls compound compound_find connect create delete-on-close-perms dir dosmode durable-open durable-v2-open fileid getinfo
	ioctl lease lock mkdir notify openattr oplock read rename rw setinfo sharemode streams timestamps winattr`

func TestSmbtortureFaresAsOnTheLocalDisk(t *testing.T) {
	s := configure(long(t))
	// Each has shares of its own, as they leave things behind.
	s.withMount("mkdir -m 777 {" + strings.Join(strings.Fields(suites), ",") + `}-{1,2}; sync .; for d in *-[12]; do
		case $d in durable*) mode=durable-handles ;; *) mode=shared-locks ;; esac
		ashlar share add $d main:/$d --mode $mode; done`)
	s.sh("ashlar smb enable")
	s.whole()
	s.local()
	for suite := range strings.FieldsSeq(suites) {
		s.run(suite, func(s *site) {
			s.Parallel() // most of it is waiting
			s.sh(fmt.Sprintf(`mkdir -m 777 /run/ashlar/smb/volumes/main/%[1]s-1
				smbtorture //127.0.0.1/%[1]s-1 smb2.%[1]s &>%[1]s.local &
				smbtorture //$N1/%[1]s-1 smb2.%[1]s &>%[1]s.one &
				smbtorture //127.0.0.1/%[1]s-2 -p %d smb2.%[1]s &>%[1]s.two & wait`, suite, s.inTurn()))
			local, passed := s.verdicts(suite + ".local")
			if len(local) == 0 {
				s.Fatal(s.sh("cat " + suite + ".local"))
			}
			counts := []any{len(local), passed}
			for _, heads := range []string{"one", "two"} {
				got, passed := s.verdicts(suite + "." + heads)
				counts = append(counts, passed)
				for test, said := range local {
					if strings.HasPrefix(said, "success") && got[test] != said {
						s.Errorf("%s through %s: %s", test, heads, got[test])
					}
				}
			}
			s.Logf("of %d tests %d pass on the local disk, %d through one head, %d through two", counts...)
		})
	}
}

func (s *site) verdicts(file string) (all map[string]string, passed int) {
	all = map[string]string{}
	for _, m := range verdict.FindAllStringSubmatch(s.sh("cat "+file), -1) {
		if all[m[2]] = m[0]; m[1] == "success" {
			passed++
		}
	}
	return all, passed
}
