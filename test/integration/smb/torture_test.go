//go:build integration

package smb

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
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

var verdict = regexp.MustCompile(`(?m)^(success|failure|error|skip): (.+?)(?: \[\n.*)?$`)

const suites = `acls compound compound_find connect create delete-on-close-perms dir dosmode durable-open durable-v2-open fileid getinfo
	ioctl lease lock mkdir notify openattr oplock read rename rw setinfo sharemode streams timestamps winattr`

func TestSmbtortureFaresAsOnTheLocalDisk(t *testing.T) {
	s := configure(long(t))
	// Each has shares of its own, as they leave things behind.
	s.withMount("mkdir -m 777 {" + strings.Join(strings.Fields(suites), ",") + `}-{1,2}; sync .; for d in *-[12]; do
		case $d in durable*) mode=durable-handles ;; *) mode=shared-locks ;; esac
		ashlar share add $d main:/$d --mode $mode --smb-only; done`)
	s.diskAtHeads()
	s.sh("ashlar smb enable")
	s.whole()
	s.local()
	s.sh("smbclient //$N1/acls-disk -c ls; smbclient //$N2/acls-disk -c ls")
	for suite := range strings.FieldsSeq(suites) {
		s.run(suite, func(s *site) {
			s.Parallel() // most of it is waiting
			s.sh("mkdir -m 777 /run/ashlar/smb/volumes/main/" + suite + "-1")
			order, local := s.torture("127.0.0.1/"+suite+"-1", suite)
			if len(local) == 0 {
				s.Fatal("no test has ended")
			}
			good := slices.DeleteFunc(order, func(test string) bool { return !passes(local[test]) })
			one, flakyOne := s.failing("$N1/"+suite+"-1", suite, good)
			two, flakyTwo := s.failing(fmt.Sprintf("127.0.0.1/%s-2 -p %d", suite, s.inTurn()), suite, good)
			// Samba's own clustering is the cause if a test also fails on the local disk.
			samba, _ := s.failing(fmt.Sprintf("127.0.0.1/%s-disk -p %d", suite, s.inTurn()), suite, slices.Sorted(maps.Keys(two)))
			s.Logf("%s: of %d tests %d pass on the local disk; of those %d fail through one head, %d through two; so do on the local disk through two: %v",
				suite, len(local), len(good), len(one), len(two), slices.Sorted(maps.Keys(samba)))
			for test := range samba {
				delete(two, test)
			}
			for heads, flaky := range map[string]map[string]string{"one": flakyOne, "two": flakyTwo} {
				for test, said := range flaky {
					if reason, ok := needsRetry[suite+"."+test]; ok {
						s.Logf("warning: %s.%s through %s passed only on a retry: %s", suite, test, heads, reason)
					} else {
						s.Errorf("%s through %s passed only on a retry, and is not in needsRetry: %s", test, heads, said)
					}
				}
			}
			for heads, failed := range map[string]map[string]string{"one": one, "two": two} {
				for test, said := range failed {
					if !slices.Contains(after2262, test) {
						s.Errorf("%s through %s: %s", test, heads, said)
					}
				}
			}
		})
	}
}

// after2262 set times that a volume does not have, and ext4 has (docs/reference/posix.md).
var after2262 = []string{"time_t_10000000000", "time_t_15032385535"}

// diskAtHeads has two heads share a directory of the local disk for each suite, as its others are shared. That
// tells what is due to Samba's own clustering.
func (s *site) diskAtHeads() {
	dir, err := os.MkdirTemp("", "ashlar-smb-disk-") // which users can reach
	s.check(err)
	s.Cleanup(func() { s.check(os.RemoveAll(dir)) })
	s.check(os.Chmod(dir, 0o755))
	conf := ""
	for suite := range strings.FieldsSeq(suites) {
		s.sh("mkdir -m 777 " + dir + "/" + suite)
		durable := strings.HasPrefix(suite, "durable")
		conf += fmt.Sprintf("[%s-disk]\npath = %s/%[1]s\nread only = no\nvfs objects = fruit streams_xattr acl_xattr\n", suite, dir) +
			fmt.Sprintf("posix locking = %v\ndurable handles = %v\n", !durable, durable)
	}
	for _, n := range s.Nodes[:2] {
		s.check(os.WriteFile(filepath.Join(n.Dir, "smb-extra.conf"), []byte(conf), 0o644))
	}
}

func passes(verdict string) bool { return strings.HasPrefix(verdict, "success") }

// retries is the number of times that a test which did not pass is run again alone.
const retries = 2

// needsRetry lists the tests that may pass only on a retry, as suite.test, each with the reason.
var needsRetry = map[string]string{}

// failing runs tests and returns the verdicts of those that fail in every attempt. It also returns
// the first failure of each test that passed on a retry.
func (s *site) failing(share, suite string, tests []string) (failed, flaky map[string]string) {
	var verdicts map[string]string
	if len(tests) > 0 && suite != "notify" { // A notify test waits forever for an event that it has missed.
		_, verdicts = s.torture(share, suite, tests...)
	}
	alone := func(test string) string {
		_, verdicts := s.torture(share, suite, test)
		return cmp.Or(verdicts[test], "it does not end")
	}
	failed, flaky = map[string]string{}, map[string]string{}
	for _, test := range tests {
		first, ran := verdicts[test]
		if !ran { // A crash of smbtorture also ends the tests that follow.
			first = alone(test)
		}
		last := first
		for retry := 1; retry <= retries && !passes(last); retry++ {
			s.Logf("retry %d of %s.%s on %s after %s", retry, suite, test, share, last)
			last = alone(test)
		}
		switch {
		case !passes(last):
			failed[test] = last
		case !passes(first):
			flaky[test] = first
		}
	}
	return failed, flaky
}

// torture runs some tests of a suite, or all, and returns their order, on which some depend, and their verdicts.
func (s *site) torture(share, suite string, tests ...string) (order []string, all map[string]string) {
	names, limit := "smb2."+suite, 4*patience
	if len(tests) > 0 && !slices.Equal(tests, []string{suite}) {
		names += ".'" + strings.Join(tests, "' "+names+".'") + "'"
	}
	if len(tests) == 1 && suite == "notify" {
		if limit = patience / 4; tests[0] == "mask" { // which waits for each bit of each mask
			limit = 2 * patience
		}
	}
	all = map[string]string{}
	for _, m := range verdict.FindAllStringSubmatch(s.sh(fmt.Sprintf("timeout %v smbtorture //%s %s || true", limit.Seconds(), share, names)), -1) {
		order, all[m[2]] = append(order, m[2]), m[0]
	}
	return order, all
}
