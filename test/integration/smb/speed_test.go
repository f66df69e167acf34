//go:build integration

package smb

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/bench/figures"
	"github.com/ashlarfs/ashlar/test/integration/address"
)

func (s *site) timed(on address.Machine, text string) time.Duration {
	s.Helper()
	began := time.Now()
	s.on(on, "cd "+s.Client.Dir+"; "+text)
	return time.Since(began).Round(time.Millisecond)
}

// The subjects of the speed tests.
const (
	ours     = "ashlar"
	previous = "previous"
	// clustered is a gateway's own smbd and CTDB, with the same modules, on a local directory.
	clustered = "samba-ctdb"
	// synced is clustered with an fsync whenever a file is closed.
	synced = "samba-ctdb-synced"
	// defaults is Samba with its default settings and without CTDB, on a local directory.
	defaults = "samba-defaults"
)

var (
	before      = flag.String("before", "", "the ashlar binary or git revision that the speed tests compare with, or "+figures.NoPrevious+" (default: the previous commit)")
	speedRounds = flag.Int("reps", 3, "how often the speed tests measure each figure")
	smallFiles  = flag.Int("files", 500, "how many small files the speed tests copy")
)

// workload is a session of smbclient. Its commands get the number of the round.
type workload struct {
	name, unit, gateway, commands string
	amount                        float64
}

// subject is a share that is measured.
type subject struct {
	name, share string
	*site
}

// startWithLocalShares starts a site whose gateways also serve a local directory, as the shares
// clustered and synced.
func startWithLocalShares(t *testing.T) *site {
	s := configure(t)
	dir, err := os.MkdirTemp("", "ashlar-smb-disk-") // which users can reach
	s.check(err)
	s.Cleanup(func() { s.check(os.RemoveAll(dir)) })
	s.sh(fmt.Sprintf("chmod 755 %s; mkdir -m 777 %[1]s/%s %[1]s/%[3]s", dir, clustered, synced))
	const share = "[%s]\npath = %s/%[1]s\nread only = no\ndurable handles = no\nvfs objects = fruit streams_xattr acl_xattr shadow_copy2 fileid %[3]s\n"
	conf := fmt.Sprintf(share, clustered, dir, "") + fmt.Sprintf(share, synced, dir, "commit\ncommit:dthresh = 1G")
	for _, n := range s.Nodes {
		s.check(os.WriteFile(filepath.Join(n.Dir, "smb-extra.conf"), []byte(conf), 0o644))
	}
	s.sh("ashlar smb enable --name myserver")
	s.whole()
	return s
}

// startPrevious starts a site of the version that -before selects. It returns nil if there is none.
func startPrevious(t *testing.T) *site {
	binary, err := figures.PreviousBinary(t.Context(), *before)
	if err != nil {
		t.Fatal(err)
	}
	if binary == "" {
		return nil
	}
	link := filepath.Join(t.TempDir(), "ashlar")
	if err := os.Symlink(binary, link); err != nil {
		t.Fatal(err)
	}
	t.Setenv("ASHLAR_BIN", link)
	return start(t)
}

// measure runs the workloads once on each subject. The order rotates with the round, because a
// subject pays for the writeback of the one before it.
func measure(r *figures.Results, round int, subjects []subject, work []workload) {
	for k := range subjects {
		x := subjects[(k+round)%len(subjects)]
		for _, w := range work {
			from, server := x.Client, w.gateway
			if x.name == defaults { // it runs on the client's machine, and its calls must cross the network too
				from, server = x.Nodes[0], x.Client.Addr.String()
			}
			took := x.timed(from, fmt.Sprintf("smbclient //%s/%s -c '%s' &>said; ! grep NT_STATUS said", server, x.share, fmt.Sprintf(w.commands, round)))
			r.Add(x.name, []figures.Figure{{Name: w.name, Unit: w.unit, Value: w.amount / took.Seconds()}})
			x.sh("sync -f .")
		}
	}
}

// compareSpeed prints the speed of some workloads on Ashlar, on Samba with a local directory, and
// on the previous version. prepare is a script that makes the client's files.
func compareSpeed(t *testing.T, prepare string, work []workload, targets []figures.Bar) {
	s := startWithLocalShares(long(t))
	s.local()
	s.sh(prepare + "; sync -f .")
	versions := []subject{{ours, "locks", s}}
	if old := startPrevious(t); old != nil {
		old.sh(prepare + "; sync -f .")
		versions = append(versions, subject{previous, "locks", old})
	}
	subjects := append(slices.Clone(versions), subject{clustered, clustered, s}, subject{synced, synced, s}, subject{defaults, "plain", s})
	var r figures.Results
	round := 0
	for ; round < *speedRounds; round++ {
		measure(&r, round, subjects, work)
	}
	names, pairs := []string{ours}, []figures.Pair{}
	for _, x := range subjects[1:] {
		names, pairs = append(names, x.name), append(pairs, figures.Pair{Subject: ours, Other: x.name})
	}
	r.Print(os.Stdout, names, pairs)
	s.check(errors.Join(
		figures.Verdict(os.Stdout, r.Missed(targets), *bars),
		r.CheckRegressions(os.Stdout, []figures.Pair{{Subject: ours, Other: previous}}, func([]string) error {
			measure(&r, round, versions, work)
			round++
			return nil
		})))
}

func TestSpeedOfLargeFiles(t *testing.T) {
	work := []workload{
		{"write", "MiB/s", "$N1", "put large large%d", 512},
		{"read", "MiB/s", "$N1", "get large%d /dev/null", 512},
		{"read_elsewhere", "MiB/s", "$N2", "get large%d /dev/null", 512},
	}
	var targets []figures.Bar
	for _, w := range work {
		targets = append(targets, figures.Bar{Figure: w.name, Pair: figures.Pair{Subject: ours, Other: defaults}, Least: 0.9})
	}
	compareSpeed(t, "head -c 512M /dev/urandom >large", work, targets)
}

func TestSpeedOfSmallFiles(t *testing.T) {
	n := float64(*smallFiles)
	compareSpeed(t, fmt.Sprintf("mkdir small got; head -c %dK /dev/urandom | split -b 4K - small/", 4**smallFiles), []workload{
		{"small_create", "files/s", "$N1", "mkdir %d; cd %[1]d; prompt; recurse; mput small", n},
		{"small_list_elsewhere", "files/s", "$N2", "cd %d/small; ls", n},
		{"small_read_elsewhere", "files/s", "$N3", "lcd got; cd %d; prompt; recurse; mget small", n},
	}, []figures.Bar{{Figure: "small_create", Pair: figures.Pair{Subject: ours, Other: clustered}, Least: 0.6}})
}

func TestAFolderOfAHundredThousandFiles(t *testing.T) {
	s := start(long(t))
	s.local()
	const fill = "mkdir -m 777 locks/many; cd locks/many; seq -f File%06g.txt 100000 | xargs touch; sync ."
	s.withMount(fill)
	s.sh("cd /run/ashlar/smb/volumes/main; " + fill)
	for _, host := range []string{"$N1", "127.0.0.1"} {
		smbclient := "smbclient //" + host + "/locks -t 300 -D many -c "
		s.Logf("%s: listed in %v, found by another case in %v, one more made in %v", host,
			s.timed(s.Client, "[ $("+smbclient+"ls | grep -o 'File[0-9]*' | sort -u | wc -l) = 100000 ]"),
			s.timed(s.Client, smbclient+"'get fILE099999.TXT -'"), s.timed(s.Client, smbclient+"'put /etc/passwd new'"))
	}
}
