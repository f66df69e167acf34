//go:build integration

package guests

import (
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// suiteRun is one run of a program of nfstest.
type suiteRun struct {
	name, program, vers, flags string
	passed                     int // at least: a program that leaves cases out says nothing of that
	excused                    []excuse
}

// excuse is checks that fail, and are to.
type excuse struct {
	says  string // what their lines contain
	times int
}

// Without a second machine the second process has a mount by another version, which makes it another client.
const lockFlags = "--runtest btest01,nptest,optest --opentype rdwr --opentype2 rdwr --unlock-delay 0.3 --nfsopts nfsversion="

// Not run are the programs for what the server has not (write delegations, pnfs, rdma), and nfstest_cache, which tests the
// client with a second machine.
var suiteRuns = []suiteRun{
	{"posix", "posix", "4.2", "--runtest ^open,chmod", 426, nil},
	{"posix", "posix", "4.1", "--runtest ^open,chmod", 426, nil},
	{"posix", "posix", "3", "--runtest ^open,chmod", 426, nil},
	{"open", "posix", "4.1", "--runtest open,chmod", 33, []excuse{
		// Those with O_DIRECTORY, for which Linux has EINVAL since 6.4, on any file system.
		{"should return an error when O_EXCL|O_CREAT is used (256 passed, 256 failed)", 2},
	}},
	{"lock-4.1", "lock", "4.2", lockFlags + "4.1", 968, nil},
	{"lock-3", "lock", "4.2", lockFlags + "3", 968, nil},
	// The other cases need NFS 4.0.
	{"interop", "interop", "4.1", "--runtest test01,test03,test07,test09,test16,test18,test19,test21", 16, nil},
	{"fcmp", "fcmp", "4.2", "--nfsopts nfsversion=3", 4, nil},
	// Those that begin with d need delegations.
	{"xattr", "xattr", "4.2", "--client-nfsvers 4.1 --runtest ^dgetxattr,dsetxattr,dremovexattr,dlistxattr", 458, []excuse{
		// The suite means to set another value, and sets the one that is there. That changes nothing, as on ext4.
		{") != after(", 13},
	}},
	{"sparse", "sparse", "4.2", "", 360, []excuse{
		// The suite wants what knfsd answers where no data follows. RFC 7862, 15.11.3 has NFS4_OK and sr_eof, of which the
		// client makes ENXIO.
		{"expecting NFS4ERR_NXIO but got NFS4_OK", 4},
	}},
	// Cases 06 fill the file system by preallocation, which sets nothing aside here. The others take minutes each,
	// and have not been run to their end.
	{"alloc", "alloc", "4.2", "--runtest alloc02", 100, nil},
	{"dealloc", "alloc", "4.2", "--runtest dealloc02", 119, nil},
	{"ssc", "ssc", "4.2", "--runtest intra", 375, nil},
	// The other cases are about how the client cuts up what it sends.
	{"dio", "dio", "4.2", "--withdeleg false --runtest eof,correctness,fstat,read,read_ahead,basic,rsize,wsize", 111, nil},
}

// suiteSetup readies a guest. Three things are changed in the suite: it learns its own address by the route to a host
// on the Internet; takes clone_blksize for 64 bits, where RFC 7862 and Linux have 32; and has its second process keep
// names among local variables, which Python 3.13 forgets.
const suiteSetup = `set -e; cd /usr/lib/python3/dist-packages
sed -i 's/8\.8\.8\.8/%s/' nfstest/host.py
sed -i '/^fattr4_clone_blksize/s/64/32/' packet/nfs/nfs4.py
sed -i 's/ exec(fstr)/ exec(fstr, globals())/' nfstest/rexec.py
echo tcpdump:x:102:65534::/: >>/etc/passwd
date -s @%d
mkdir /run/rpcbind; rpcbind; rpc.statd`

// TestNFStest runs NetApp's suite, which checks what calls return, and what goes over the wire for them.
func TestNFStest(t *testing.T) {
	o := newer(t)
	o.MemoryMiB = 1024
	c := newCluster(t, 1)
	c.Ashlar("export", "add", "main:/", "--to", network+"0/24", "--squash", "none")
	at, _, err := net.SplitHostPort(c.gateways[0].portal)
	if err != nil {
		t.Fatal(err)
	}
	g := Boot(t, "suite", o)
	g.Run(suiteSetup, Host, time.Now().Unix())
	g.Until(slow, "mount -o vers=4.2 %s:/main /mnt && umount /mnt", at)
	for _, r := range suiteRuns {
		t.Run(r.name+"-by-"+r.vers, func(sub *testing.T) {
			g.t = sub
			defer func() { g.t = t }()
			// tcpdump hands packets on at once, or the suite would have to wait two seconds for each trace.
			_, out := g.Start(`PYTHONWARNINGS=ignore nfstest_%s --server %s --export /main --nfsversion %s --notty --verbose none \
--tcpdump 'tcpdump --immediate-mode' --trcdelay 0.2 --tbsize 32k --rmtraces %s`, r.program, at, r.vers, r.flags).Status(15 * time.Minute)
			r.judge(sub, out)
		})
	}
}

var (
	suiteTotals  = regexp.MustCompile(`(?m)^\d+ tests \((\d+) passed, (\d+) failed.*`)
	suiteFailure = regexp.MustCompile(`(?m)^ +FAIL: .*(\n {10}.*)*`)
)

// judge fails unless what a run has printed is as expected.
func (r suiteRun) judge(t *testing.T, out string) {
	totals := suiteTotals.FindStringSubmatch(out)
	if totals == nil {
		t.Fatalf("it did not come to its end:\n%s", out[max(0, len(out)-consoleShown):])
	}
	t.Log(totals[0])
	if passed, err := strconv.Atoi(totals[1]); err != nil || passed < r.passed {
		t.Errorf("%s checks passed, want %d", totals[1], r.passed)
	}
	failures := suiteFailure.FindAllString(out, -1)
	if fmt.Sprint(len(failures)) != totals[2] {
		t.Errorf("%d failures are shown, and %s counted", len(failures), totals[2])
	}
	for _, e := range r.excused {
		before := len(failures)
		failures = slices.DeleteFunc(failures, func(f string) bool { return strings.Contains(f, e.says) })
		if n := before - len(failures); n != e.times {
			t.Errorf("%d checks fail with %q, want %d", n, e.says, e.times)
		}
	}
	for _, f := range failures {
		t.Error(f)
	}
}
