//go:build integration

package smb

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/integration/address"
)

func (s *site) timed(on address.Machine, text string) time.Duration {
	s.Helper()
	began := time.Now()
	s.on(on, "cd "+s.Client.Dir+"; "+text)
	return time.Since(began).Round(time.Millisecond)
}

// Each figure is the median of three, taken in turn. Samba on the local disk is the client's, and is used
// from a node: all is sent over the same network.
func TestSpeedBesideTheLocalDisk(t *testing.T) {
	s := start(long(t))
	s.local()
	s.sh(`cd /run/ashlar/smb; printf '[synced]\ncopy = locks\nvfs objects = fruit streams_xattr acl_xattr commit\ncommit:dthresh = 1G\n' >>smb.conf
		smbcontrol -s smb.conf smbd reload-config`)
	s.says("", "smbclient //127.0.0.1/synced -c ls")
	s.sh("head -c 512M /dev/urandom >large; mkdir small got; head -c 2000K large | split -b 4K - small/; sync -f .")
	local := s.Client.Addr.String()
	for _, w := range []struct {
		unit, head, commands string
		amount, bar          float64
	}{
		{"MiB written", "$N1", "put large large%d", 512, 0.9},
		{"MiB read", "$N1", "get large%d /dev/null", 512, 0.9},
		{"MiB read at another head", "$N2", "get large%d /dev/null", 512, 0.9},
		{"files of 4 KiB made", "$N1", "mkdir %d; cd %[1]d; prompt; recurse; mput small", 500, 0.5},
		{"those listed at another head", "$N2", "cd %d/small; ls", 500, 0},
		{"those read at a third", "$N3", "lcd got; cd %d; prompt; recurse; mget small", 500, 0},
	} {
		var rates [3][]float64
		for round := range 3 {
			for i, share := range []string{w.head + "/locks", local + "/synced", local + "/plain"} {
				from := s.Nodes[0]
				if i == 0 {
					from = s.Client
				}
				took := s.timed(from, fmt.Sprintf("smbclient //%s -c '%s' &>said; ! grep NT_STATUS said", share, fmt.Sprintf(w.commands, round)))
				rates[i] = append(rates[i], w.amount/took.Seconds())
				slices.Sort(rates[i])
				s.sh("sync -f .")
			}
		}
		ours, alike, plain := rates[0][1], rates[1][1], rates[2][1]
		s.Logf("%s a second: %.0f; on the local disk, synced at close, %.0f (%.2f), with Samba's defaults %.0f (%.2f)", w.unit, ours, alike, ours/alike, plain, ours/plain)
		if *bars && ours/plain < w.bar {
			s.Errorf("the bar is %v", w.bar)
		}
	}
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
