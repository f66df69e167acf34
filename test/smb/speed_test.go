package smb

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func (s *site) timed(text string) time.Duration {
	s.Helper()
	began := time.Now()
	s.sh(text)
	return time.Since(began).Round(time.Millisecond)
}

// Each figure is the median of three, taken in turn.
func TestSpeedBesideTheLocalDisk(t *testing.T) {
	s := start(long(t))
	s.local()
	s.sh(`cd /run/ashlar/smb; printf '[synced]\ncopy = locks\nvfs objects = fruit streams_xattr acl_xattr commit\ncommit:dthresh = 1G\n' >>smb.conf
		smbcontrol -s smb.conf smbd reload-config`)
	s.says("", "smbclient //127.0.0.1/synced -c ls")
	s.sh("head -c 512M /dev/urandom >large; mkdir small; head -c 2000K large | split -b 4K - small/; sync -f .")
	for _, w := range []struct {
		unit, commands string
		amount, bar    float64
	}{
		{"MiB written", "put large large%d", 512, 0.9},
		{"MiB read", "get large%d /dev/null", 512, 0.9},
		{"files of 4 KiB made", "mkdir %d; cd %[1]d; prompt; recurse; mput small", 500, 0.5},
	} {
		var rates [3][]float64
		for round := range 3 {
			for i, share := range []string{"$N1/locks", "127.0.0.1/synced", "127.0.0.1/plain"} {
				took := s.timed(fmt.Sprintf("smbclient //%s -c '%s' &>said; ! grep NT_STATUS said", share, fmt.Sprintf(w.commands, round)))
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
			s.timed("[ $("+smbclient+"ls | grep -o 'File[0-9]*' | sort -u | wc -l) = 100000 ]"),
			s.timed(smbclient+"'get fILE099999.TXT -'"), s.timed(smbclient+"'put /etc/passwd new'"))
	}
}
