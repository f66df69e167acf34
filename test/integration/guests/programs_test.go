//go:build integration

package guests

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

// program is scripts of bash, which run in a directory of its own on NFS.
type program struct {
	name  string
	long  bool
	begin string
	round string // again and again while heads are lost; $n counts from 1
	end   string
	check string // on the other guest, which has seen nothing of it; $n is the last round
}

var programs = []program{{
	name:  "git",
	begin: `git init -q . && git config user.name guest && git config user.email guest@example.com`,
	round: `seq $n 2000 >f$n; git add .; git commit -qm $n; ((n % 4)) || git repack -adq`,
	check: `git fsck --strict; test $(git rev-list --count HEAD) = $n; test -z "$(git status --porcelain)"`,
}, {
	name: "build",
	begin: `printf 'sum: sum.o a.o b.o\na.o b.o: n.h\n' >Makefile
for f in a b; do printf '#include "n.h"\nint %s(void) { return N; }\n' $f >$f.c; done
printf '#include <stdio.h>\nint a(void), b(void);\nint main(void) { printf("%%d", a() + b()); return 0; }\n' >sum.c`,
	round: `echo "#define N $n" >n.h; make -s -j2; test $(./sum) = $((2 * n))`,
	check: `make -q; test $(./sum) = $((2 * n))`,
}, {
	name:  "names", // each of which fails if it is done twice
	round: `mkdir d{1..8}; (set -C; echo $n >d1/f); ln d1/f d2; ln -s f d2/l; mv d2/{f,l} d3; cat d3/l >>log; rm d1/f d3/{f,l}; rmdir d{1..8}`,
	check: `seq $n | cmp - log; test $(ls -A) = log`,
}, {
	name:  "data", // more than is written at once, so that heads are lost with what is not committed
	begin: `head -c 2500k /dev/urandom >/tmp/data`,
	round: `tail -c +$n /tmp/data | tee f | cksum >sum; dd if=f iflag=direct bs=1M status=none | cksum | cmp - sum`,
	check: `cksum <f | cmp - sum`,
}, {
	name:  "postgres",
	long:  true,
	begin: `chown postgres .; pg initdb -k -D data; pg pg_ctl -D data -o '-k /tmp' -l /tmp/pg.log -t 300 start; pg pgbench -iq`,
	round: `pg pgbench -n -c 2 -t 10; ((n % 4)) || pg psql -c checkpoint`,
	end:   `pg pg_ctl -D data -m immediate stop`,
	check: `pg pg_ctl -D data -o '-k /tmp' -l /tmp/pg.log -t 300 start
test "$(pg psql -Atc 'select count(*), sum(delta) = (select sum(abalance) from pgbench_accounts) from pgbench_history')" = "$((20 * n))|t"
pg pg_ctl -D data -t 300 stop; pg pg_checksums -D data`,
}}

// scriptMax is how long one of them may take.
const scriptMax = 5 * time.Minute

// script returns a command that ends with the first of a script that fails.
func (p *program) script(text string) string {
	return fmt.Sprintf(`set -eo pipefail; trap 'echo "round $n: $BASH_COMMAND failed" >&2' ERR
pg() { PGHOST=/tmp setpriv --reuid postgres --regid 65534 --clear-groups "$@"; }
mkdir -p /mnt/%[1]s; cd /mnt/%[1]s
%s`, p.name, text)
}

// transcript is what a process has printed so far.
type transcript struct {
	mu    sync.Mutex
	text  []byte
	ended atomic.Bool
}

func transcribe(r io.Reader) *transcript {
	t := new(transcript)
	go func() {
		_, _ = io.Copy(t, r) // however it ends
		t.ended.Store(true)
	}()
	return t
}

func (t *transcript) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text = append(t.text, b...)
	return len(b), nil
}

// news returns what was printed since the last time, as soon as that is enough, or will not be.
func (t *transcript) news(enough *regexp.Regexp) (text string, ok bool) {
	_ = harness.Poll(context.Background(), scriptMax, func() error { // After a timeout, ok is false.
		ended := t.ended.Load()
		t.mu.Lock()
		defer t.mu.Unlock()
		if text, ok = string(t.text), enough.Match(t.text); ok {
			t.text = nil
		} else if !ended {
			return errors.New("the output is incomplete")
		}
		return nil
	})
	return text, ok
}

var anything = regexp.MustCompile(`(?s).`)

// work is something that goes on while heads are lost.
type work struct {
	begin   func()
	advance func() // waits until it has got further
	end     func()
	check   func() // once all have ended
}

func nothing() {}

// run prepares a program on one of the guests. A line has it begin its rounds, and another end them.
func (s *site) run(p program, on int) work {
	job, conn := s.guests[on].Converse("%s", p.script(fmt.Sprintf(`{ :; %s
} >/dev/null; echo ready; read
until read -t 0; do ((++n)); { %s; } </dev/null >/dev/null; echo; done; read
{ :; %s
} >/dev/null; echo "$n rounds"`, p.begin, p.round, p.end)))
	said := transcribe(conn)
	await := func(what *regexp.Regexp) string {
		text, ok := said.news(what)
		if !ok {
			s.t.Fatalf("%s has ended: %s", p.name, job.Wait(slow))
		}
		return text
	}
	nudge := func() {
		_, _ = fmt.Fprintln(conn) // await tells why it has ended
	}
	await(anything)
	return work{nudge, func() { await(anything) }, nudge, func() {
		rounds := strings.Fields(await(regexp.MustCompile("rounds")))[0]
		s.guests[1-on].Start("%s", p.script("n="+rounds+"; "+p.check)).Wait(scriptMax)
		s.t.Logf("%s: %s rounds", p.name, rounds)
	}}
}

// pingPong is ctdb's ping_pong on both guests and on the mount. Once all three count by three, any other
// number is a lock that two held, or data that the next holder did not see. Its rates end in \r, all else in \n.
func (s *site) pingPong() work {
	here := exec.CommandContext(s.t.Context(), "ping_pong", "-rw", filepath.Join(s.here, "ping"), "4")
	var all []*transcript
	var guests []net.Conn
	begin := func() {
		for _, g := range s.guests {
			_, conn := g.Converse("ping_pong -rw /mnt/ping 4 2>&1 & read; kill $!")
			all, guests = append(all, transcribe(conn)), append(guests, conn)
		}
		said := new(transcript)
		here.Stdout, here.Stderr, all = said, said, append(all, said)
		s.must(here.Start())
		s.t.Cleanup(func() { _ = here.Wait() }) // it is killed
		for i, said := range all {
			if text, ok := said.news(regexp.MustCompile(`data increment = 3\n([^\n]*\r){2}$`)); !ok {
				s.t.Fatalf("ping_pong %d begins with %q", i, text)
			}
		}
	}
	advance := func() {
		for i, said := range all {
			if text, ok := said.news(anything); !ok || strings.Contains(text, "\n") {
				s.t.Fatalf("ping_pong %d goes on with %q", i, text)
			}
		}
	}
	return work{begin, advance, func() {
		advance()
		s.must(errors.Join(here.Process.Kill(), guests[0].Close(), guests[1].Close()))
	}, nothing}
}

// removed has a guest keep a file open that remove takes away.
func (s *site) removed(name string, remove func()) work {
	g := s.guests[0]
	job := g.Start(`set -e; seq 5000 >/mnt/%[1]s; exec 3</mnt/%[1]s 4>>/mnt/%[1]s; mkfifo /tmp/%[1]s; read </tmp/%[1]s
echo 5001 >&4; exec 4>&-; dd iflag=direct bs=64k status=none <&3 | cmp - <(seq 5001)`, name)
	g.Until(slow, "test -p /tmp/%s", name)
	remove()
	return work{nothing, nothing, nothing, func() {
		g.Run("echo >/tmp/%s", name)
		job.Wait(slow)
	}}
}

// Programs on two guests notice nothing but a pause when the address that they have mounted moves.
func TestProgramsOverNFSOutliveTheirHeads(t *testing.T) {
	s := newSite(t)
	c := s.contest(100 * time.Millisecond)
	all := []work{s.pingPong(), s.removed("own", func() { s.guests[0].Run("rm /mnt/own") })}
	if *nfsVersion != "3" { // whose servers do not know what is open
		all = append(all, s.removed("other", func() { s.must(os.Remove(filepath.Join(s.here, "other"))) }))
	}
	for i, p := range programs {
		if long || !p.long {
			all = append(all, s.run(p, i%2))
		}
	}
	for _, w := range all {
		w.begin()
	}
	suffered := moves[:4]
	if long {
		suffered = moves
	}
	for _, m := range suffered {
		t.Log(time.Now().Format(time.TimeOnly), m.how)
		var mend func()
		c.during(func() { mend = s.Move(m.how) })
		for _, w := range all {
			w.advance()
		}
		c.during(mend)
	}
	c.handOver()
	for _, w := range all {
		w.end()
	}
	for _, w := range all {
		w.check()
	}
}
