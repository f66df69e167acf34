//go:build integration

package initiator

import (
	"context"
	"flag"
	"iter"
	"maps"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/harness/devup"
)

// plan says which logical units there are, each the only one of its target, and
// which tests of the suite run on it, and which do not, by the beginning of their names. Given one portal
// instead of two gateways the suite logs in under a second initiator name where it wants
// two nexuses; none of its tests may be skipped then.
var plan = []struct {
	name  string
	block string   // bytes of its logical blocks
	flags []string // of `ashlar target lun add`
	tests []string
	but   []string
	one   bool // portal
}{
	{"thin512", "512", nil, []string{""}, nil, false},
	{"thin4096", "4096", nil, []string{""}, nil, false},
	{"removable", "512", []string{"--removable"}, []string{""}, nil, false},
	{"readonly", "512", []string{"--read-only"}, []string{""}, writing, false},
	// 8 logical blocks in each physical one
	{"physical", "512", []string{"--param", "lbppbe=3"}, []string{"CompareAndWrite.", "WriteSame10.", "WriteSame16.", "Unmap."}, nil, false},
	{"nexuses", "512", nil, []string{"Prout", "Reserve6."}, nil, true},
	{"nexuses-removable", "512", []string{"--removable"}, []string{"PreventAllow."}, nil, true},
}

// writing are the tests that can not pass where nothing may be written: they take it for
// granted that they can.
var writing = []string{
	"CompareAndWrite.", "ExtendedCopy.Simple", "ExtendedCopy.Valid", "GetLBAStatus.UnmapSingle",
	"MultipathIO.CompareAndWrite", "MultipathIO.Simple", "OrWrite.", "ProutReserve.Access", "ReceiveCopyResults.CopyStatus",
	"Unmap.", "Write", "iSCSIResiduals.Write", "iSCSITMF.AbortTaskSimpleAsync",
}

// without are the tests that pass on no LUN, and why.
var without = map[string]string{
	"WriteAtomic16.":               "SBC-4: atomic writes are not offered",
	"Sanitize.":                    "SBC-4: an image is deleted, not sanitized",
	"iSCSITMF.LUNResetSimpleAsync": "libiscsi 1.19 asserts a variable before anything can have set it",
}

// silent are the tests that assert only what is wrong. Others have not tried if they
// assert nothing.
var silent = []string{"Inquiry.VersionDescriptors", "Unmap.VPD", "WriteSame10.UnmapVPD", "WriteSame16.UnmapVPD"}

// lost is the gateway that no test uses. It is killed lostTimes, each time in the middle of
// tests that look at one unit by two paths, or at what holds whatever the path: those whose
// names begin as lostDuring says. Prin and Prout follow each other.
const (
	lost      = "n3"
	lostTimes = 4
)

var lostDuring = []string{"CompareAndWrite.", "Prin", "Prout", "Reserve6.", "MultipathIO."}

// cluster is three nodes, all of them gateways, with a target for each unit at two.
type cluster struct {
	t       *testing.T
	bin     string
	up      *devup.Cluster
	portals []string
}

var portal = regexp.MustCompile(`portal=(\S+)`)

func newCluster(t *testing.T) *cluster {
	t.Helper()
	dir := t.TempDir()
	c := &cluster{t: t, bin: filepath.Join(dir, "ashlar")}
	out, err := exec.Command("go", "build", "-o", c.bin, "github.com/ashlarfs/ashlar/cmd/ashlar").CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if c.up, err = devup.Start(t.Context(), c.bin, dir, "main", "--gateways", "3"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.up.Stop)
	for _, m := range portal.FindAllStringSubmatch(c.up.Ready, -1) {
		c.portals = append(c.portals, m[1])
	}
	if len(c.portals) != 3 {
		t.Fatalf("three gateways, but it says %s", c.up.Ready)
	}
	c.portals = c.portals[:2] // of n1 and n2
	return c
}

// loss is that of the third gateway, which is a master and a chunkserver as well.
type loss struct {
	c           *cluster
	began, down bool
	times       int
}

// before is called before each test of a unit. It kills the gateway after the first of
// those that it is to be lost during, and starts it again after the last.
func (l *loss) before(t *testing.T, test string) {
	t.Helper()
	_, during := begins(test, slices.Values(lostDuring))
	switch {
	case during && l.began && !l.down:
		l.c.ashlar(t, "dev", "kill", "--dir", l.c.up.Dir, lost)
		l.down = true
		l.times++
	case !during && l.down:
		l.c.ashlar(t, "dev", "start", "--dir", l.c.up.Dir, lost)
		l.down = false
	}
	l.began = during
}

// ashlar runs a command of the cluster's administrator.
func (c *cluster) ashlar(t *testing.T, args ...string) {
	t.Helper()
	args = append([]string{"--cluster", c.up.ClientFile()}, args...)
	if out, err := exec.Command(c.bin, args...).CombinedOutput(); err != nil {
		t.Fatalf("ashlar %q: %v\n%s", args, err, out)
	}
}

// unit makes a logical unit and returns its URLs: one at each gateway. Its image stays at
// the gateway that owns it: if it followed its use, which takes half a minute, tests would
// meet a unit attention that they do not expect.
func (c *cluster) unit(name, block, owner string, flags []string) (urls []string) {
	c.t.Helper()
	target := "iqn.2026-01.org.example:" + name
	c.ashlar(c.t, "image", "create", name, "--size", "64MiB", "--block-size", block)
	c.ashlar(c.t, "target", "create", target, "--allow", "127.0.0.1")
	c.ashlar(c.t, append([]string{"target", "lun", "add", target, name}, flags...)...)
	c.ashlar(c.t, "image", "own", name, owner)
	for _, p := range c.portals {
		urls = append(urls, "iscsi://"+p+"/"+target+"/1")
	}
	return urls
}

// testMax is how long one test of the suite may take.
const testMax = 30 * time.Second

var (
	asserted = regexp.MustCompile(`(?m)^ *asserts +\d+ +(\d+) +\d+ +(\d+)`) // how many were made, and failed
	skipped  = regexp.MustCompile(`\[SKIPPED\] *(.*)`)
)

// suite runs one test of libiscsi's suite. skip is what it said if it did not
// try.
func suite(t *testing.T, test string, urls ...string) (skip string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testMax)
	defer cancel()
	args := append([]string{"-d", "-v", "-t", "ALL." + test}, urls...)
	out, err := exec.CommandContext(ctx, "iscsi-test-cu", args...).CombinedOutput()
	m := asserted.FindSubmatch(out)
	switch {
	case ctx.Err() != nil:
		t.Errorf("no end in %s\n%s", testMax, out)
	case m == nil:
		t.Errorf("%v\n%s", err, out)
	case string(m[2]) != "0":
		t.Errorf("%s\n", out)
	default:
		if m := skipped.FindSubmatch(out); m != nil {
			return string(m[1])
		}
		if string(m[1]) == "0" && !slices.Contains(silent, test) {
			return "it asserts nothing"
		}
	}
	return ""
}

// tests lists the suite.
func tests(t *testing.T) (names []string) {
	t.Helper()
	harness.Require(t, "iscsi-test-cu")
	out, err := exec.Command("iscsi-test-cu", "--list").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range strings.Fields(string(out)) {
		if test, ok := strings.CutPrefix(line, "ALL."); ok && strings.Contains(test, ".") {
			names = append(names, test)
		}
	}
	return names
}

// begins returns which of the prefixes a name begins with.
func begins(name string, prefixes iter.Seq[string]) (string, bool) {
	for p := range prefixes {
		if strings.HasPrefix(name, p) {
			return p, true
		}
	}
	return "", false
}

func TestEveryTestOfLibiscsiPasses(t *testing.T) {
	all := tests(t)
	c := newCluster(t)
	var passed sync.Map
	t.Run("luns", func(t *testing.T) {
		for i, l := range plan {
			urls := c.unit(l.name, l.block, []string{"n1", "n2"}[i%2], l.flags)
			if l.one {
				urls = urls[:1]
			}
			t.Run(l.name, func(t *testing.T) {
				t.Parallel() // many of them sleep
				third := &loss{c: c}
				for _, test := range all {
					_, mine := begins(test, slices.Values(l.tests))
					_, but := begins(test, slices.Values(l.but))
					if _, not := begins(test, maps.Keys(without)); !mine || but || not {
						continue
					}
					if i == 0 {
						third.before(t, test)
					}
					t.Run(test, func(t *testing.T) {
						switch skip := suite(t, test, urls...); {
						case skip != "" && l.one:
							t.Errorf("skipped: %s", skip)
						case skip != "":
							t.Skip(skip)
						}
						passed.Store(test, true)
					})
				}
				if i == 0 && third.times != lostTimes {
					t.Errorf("the third gateway was killed %d times, want %d", third.times, lostTimes)
				}
			})
		}
	})
	if f := flag.Lookup("test.run"); f.Value.String() != "" {
		return // some were not asked for
	}
	for _, test := range all {
		_, not := begins(test, maps.Keys(without))
		if _, ok := passed.Load(test); !not && !ok {
			t.Errorf("%s passed on no LUN", test)
		}
	}
}
