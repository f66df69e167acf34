//go:build integration

package smb

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

func TestScheduledSnapshotsArePreviousVersions(t *testing.T) {
	s := start(long(t))
	s.sh(`echo monday >old; echo tuesday >new; ashlar share add all main:/
		smbclient //$N1/locks -c 'mkdir d; put old d/changed; put old d/deleted; put old d/secret'
		smbcacls //$N1/locks d/secret --add 'ACL:MYSERVER\bob:DENIED/0/R'
		ashlar snapshot schedule add daily main:/locks --every 1d --keep 1w`)
	s.says("@GMT", "ashlar snapshot schedule list daily")
	info := s.sh("smbclient //$N2/locks -c 'put new d/changed; del d/deleted; allinfo d/changed'")
	s.has(info, "@GMT")
	versions := regexp.MustCompile(`@GMT\S+`).FindAllString(info, -1)
	s.sh(fmt.Sprintf("smbcacls //$N3/locks %s/d/deleted --add 'ACL:bob:DENIED/0/R' || true", versions[len(versions)-1]))
	for _, c := range [][2]string{
		{`locks -c 'put new %s/d/changed'`, "NT_STATUS"},
		{`locks -c 'del %s/d/deleted'`, ""},
		{`all -c 'del .snapshots/%s/locks/d/deleted'`, "NT_STATUS"},
		{`locks -c 'get %s/d/changed -'`, "monday"},
		{`locks -U bob -c 'get %s/d/deleted -'`, "monday"},
		{`all -c 'get %s/locks/d/changed -'`, "monday"},
		{`locks -U bob -c 'get %s/d/secret -'`, "ACCESS_DENIED"},
	} {
		s.has(s.sh(fmt.Sprintf("smbclient //$N3/"+c[0]+" || true", versions[len(versions)-1])), c[1])
	}
}

// Samba 4.17 resolves the folders of a previous version in the current tree (Samba bug 15544), so they have to be
// created again first.
func deletedFolder(s *site) {
	s.sh(`echo monday >old; smbclient //$N1/durable -c 'mkdir gone; mkdir gone/sub; put old gone/sub/report'
		ashlar snapshot schedule add folders main:/durable/gone --every 1d --keep 1w`)
	s.says("@GMT", "ashlar snapshot schedule list folders")
	version := regexp.MustCompile(`@GMT[-.0-9]+`).FindString(s.sh("ashlar snapshot schedule list folders"))
	s.sh("smbclient //$N2/durable -c 'deltree gone'")
	if strings.HasPrefix(s.sambaVersion(s.Nodes[0]), "4.17.") {
		s.sh("smbclient //$N2/durable -c 'mkdir gone; mkdir gone/sub'")
	}
	s.has(s.sh(fmt.Sprintf("smbclient //$N3/durable -c 'ls %s/*; ls %[1]s/gone/sub/*; get %[1]s/gone/sub/report -'", version)), " gone ", " report ", "monday")
}
