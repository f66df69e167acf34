//go:build integration

package initiator

import (
	"context"
	"flag"
	"iter"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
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
	*harness.Fixture
	portals []string // of n1 and n2
}

func TestMain(m *testing.M) { os.Exit(harness.Main(m.Run)) }

func newCluster(t *testing.T) *cluster {
	t.Helper()
	f := harness.StartFixture(t, "--gateways", "3")
	return &cluster{f, []string{f.Node("n1").Portal, f.Node("n2").Portal}}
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
	var err error
	switch {
	case during && l.began && !l.down:
		err = l.c.RunDev(t.Context(), "kill", lost)
		l.down = true
		l.times++
	case !during && l.down:
		err = l.c.RunDev(t.Context(), "start", lost)
		l.down = false
	}
	if err != nil {
		t.Fatal(err)
	}
	l.began = during
}

// unit makes a logical unit and returns its URLs: one at each gateway. Its image stays at
// the gateway that owns it: if it followed its use, which takes half a minute, tests would
// meet a unit attention that they do not expect.
func (c *cluster) unit(t *testing.T, name, block, owner string, flags []string) (urls []string) {
	t.Helper()
	target := "iqn.2026-01.org.example:" + name
	for _, args := range [][]string{
		{"image", "create", name, "--size", "64MiB", "--block-size", block},
		{"target", "create", target, "--allow", "127.0.0.1"},
		append([]string{"target", "lun", "add", target, name}, flags...),
		{"image", "own", name, owner},
	} {
		if _, err := c.Try(args...); err != nil {
			t.Fatal(err)
		}
	}
	for _, p := range c.portals {
		urls = append(urls, "iscsi://"+p+"/"+target+"/1")
	}
	return urls
}

var (
	asserted = regexp.MustCompile(`(?m)^ *asserts +\d+ +(\d+) +\d+ +(\d+)`) // how many were made, and failed
	skipped  = regexp.MustCompile(`\[SKIPPED\] *(.*)`)
)

// suite runs one test of libiscsi's suite. skip is what it said if it did not
// try.
func suite(t *testing.T, test string, urls ...string) (skip string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), harness.HangTimeout)
	defer cancel()
	args := append([]string{"-d", "-v", "-t", "ALL." + test}, urls...)
	out, err := exec.CommandContext(ctx, "iscsi-test-cu", args...).CombinedOutput()
	m := asserted.FindSubmatch(out)
	switch {
	case ctx.Err() != nil:
		t.Errorf("no end in %s\n%s", harness.HangTimeout, out)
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
			urls := c.unit(t, l.name, l.block, []string{"n1", "n2"}[i%2], l.flags)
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
