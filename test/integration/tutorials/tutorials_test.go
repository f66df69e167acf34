//go:build integration

package tutorials

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/integration/guests"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(func() int { return guests.Main(m) })) }

func TestNFSTutorial(t *testing.T) {
	harness.Require(t, "nfs-cp")
	r := newReader(t, newGuest(t))
	r.follow("nfs.md")
	r.checkStored("/tmp/data", "projects:/before", "projects:/after")
	r.checkStored("/tmp/clock.log", "projects:/clock.log")
	r.awaitFailback("10.0.0.100")
}

func TestSMBTutorial(t *testing.T) {
	harness.Require(t, harness.FUSE, "ctdbd", "smbclient")
	r := newReader(t, newHost(t, "client", clientAddress))
	r.follow("smb.md")
	r.checkStored("/tmp/data", "office:/before", "office:/after")
	r.awaitFailback("10.0.0.101")
}

func TestS3Tutorial(t *testing.T) {
	harness.Require(t, harness.FUSE, "aws")
	client := newHost(t, "client", clientAddress)
	client.must(t, "export AWS_EC2_METADATA_DISABLED=true")
	r := newReader(t, client)
	r.follow("s3.md")
	r.checkStored("/tmp/data", "objects:/backups/before", "objects:/backups/after")
	r.awaitFailback("10.0.0.102")
}

func TestISCSITutorial(t *testing.T) {
	r := newReader(t, newGuest(t))
	r.follow("iscsi.md")
	// The page promises that the failed path returns.
	harness.Eventually(t, "all three paths work", func() bool {
		return strings.Count(r.machines["client"].must(t, "multipath -ll"), "active ready") == 3
	})
}

func TestPostgreSQLTutorial(t *testing.T) {
	harness.Require(t, harness.FUSE, "psql")
	newReader(t, newHost(t, "client", clientAddress)).follow("postgresql.md")
}

// A failure in the middle of a block must not go unnoticed.
func TestAStepEndsAtItsFirstFailure(t *testing.T) {
	s := newHost(t, "client", clientAddress)
	output, status, err := s.run("kept=yes; echo first\n(exit 3) | cat\necho second")
	if output != "first" || status != 3 || err != nil {
		t.Errorf("the step printed %q and returned %d, %v", output, status, err)
	}
	if got := s.must(t, "echo $kept"); got != "yes" {
		t.Errorf("the next step sees the variable as %q", got)
	}
}

var (
	tokenRE = regexp.MustCompile(`(?m)^ashlar1-\S+$`)
	scpRE   = regexp.MustCompile(`(?m)^scp (\S+) root@` + regexp.QuoteMeta(clientAddress) + `:(\S+)\n\z`)
)

// reader follows tutorials on three nodes and a client.
type reader struct {
	t        *testing.T
	machines map[string]*shell
	tokens   []string // join tokens that were printed and not used yet
}

// newReader starts three empty nodes and follows the first tutorial on them.
func newReader(t *testing.T, client *shell) *reader {
	t.Helper()
	r := &reader{t: t, machines: map[string]*shell{"client": client}}
	for i := 1; i <= 3; i++ {
		name := fmt.Sprint("n", i)
		r.machines[name] = newHost(t, name, fmt.Sprint("10.0.0.", i))
	}
	r.follow("cluster.md")
	return r
}

func (r *reader) follow(page string) {
	r.t.Helper()
	for _, s := range readSteps(r.t, page) {
		for _, name := range s.machines {
			r.do(s, name)
		}
	}
}

// do runs a step on one machine and checks the result.
func (r *reader) do(s step, name string) {
	t := r.t
	t.Helper()
	machine := r.machines[name]
	if machine == nil {
		t.Fatalf("%s: there is no machine %q", s.place, name)
	}
	commands := scpRE.ReplaceAllString(s.commands, "")
	if strings.Contains(commands, "TOKEN") {
		if len(r.tokens) == 0 {
			t.Fatalf("%s needs a token, but no unused token has been printed", s.place)
		}
		commands, r.tokens = strings.Replace(commands, "TOKEN", r.tokens[0], 1), r.tokens[1:]
	}
	output, status, err := machine.run(commands)
	t.Logf("%s on %s:\n%s--- output\n%s", s.place, name, s.commands, output)
	if err != nil || status != s.status {
		t.Fatalf("%s: exit status %d, want %d; error: %v", s.place, status, s.status, err)
	}
	for _, line := range s.output {
		if !slices.Contains(lines(output), line) {
			t.Fatalf("%s: the page shows the line %q, which the commands did not print", s.place, line)
		}
	}
	r.tokens = append(r.tokens, tokenRE.FindAllString(output, -1)...)
	if m := scpRE.FindStringSubmatch(s.commands); m != nil {
		mode, data := machine.must(t, "stat -c %a "+m[1]), machine.must(t, "base64 -w 0 "+m[1])
		r.machines["client"].must(t, fmt.Sprintf("echo %s | base64 -d >%s; chmod %s %[2]s", data, m[2], mode))
	}
}

// awaitFailback waits until a floating address has returned to n1, as the pages promise.
func (r *reader) awaitFailback(address string) {
	r.t.Helper()
	harness.Eventually(r.t, address+" returns to n1", func() bool {
		return strings.Contains(r.machines["n1"].must(r.t, "ip address show dev eth0"), " "+address+"/")
	})
}

// checkStored reads files from the cluster without a gateway, and compares them with a local file
// of the client.
func (r *reader) checkStored(local string, stored ...string) {
	r.t.Helper()
	want := r.machines["client"].must(r.t, "test -s "+local+"; sha256sum <"+local)
	for _, file := range stored {
		if got := r.machines["n1"].must(r.t, "ashlar fs cat "+file+" | sha256sum"); got != want {
			r.t.Errorf("%s has the checksum %s, but the client's %s has %s", file, got, local, want)
		}
	}
}
