//go:build integration

package smb

import "strings"

func homeDirectories(s *site) {
	const dir = `"it's home"`
	s.withMount("mkdir " + dir)
	s.sh(`echo text >f; ashlar share add homes main:/` + dir)
	s.has(s.sh(`smbclient //$N1/alice -c 'put f'; smbclient //$N2/homes -c 'get f -'; smbclient -L $N3 -g; ! smbclient //$N3/alice -U bob -c ls`),
		"text", "Disk|alice|", "ACCESS_DENIED")
	s.has(s.withMount("stat -c '%U %g %a' "+dir+"/alice"), "alice 100 700")

	// A link is refused, both when its name is new to the gateway and afterwards.
	s.withMount("ln -s /etc " + dir + "/bob")
	s.sh("for _ in 1 2; do smbclient //$N1/bob -U bob -c ls && exit 1; done; true")
	s.withMount("rm " + dir + "/bob")

	// A session that began before a change does not keep the old rules.
	s.sh(python + `c = connect("N2", "alice"); c.list("")
assert os.system("ashlar share set homes --path main:/locks --users bob --force") == 0
end = time.time() + 30
try:
	while time.time() < end: c.list("")
except Exception: sys.exit(0)
sys.exit("still connected")'`)
	s.sh("! smbclient //$N2/alice -c ls")
}

// Without "valid users" anybody may ask for a user's share, but only that user creates the directory.
func importedHomes(s *site) {
	s.withMount("mkdir home")
	s.sh(`printf '[homes]\npath = /gluster/home/%%D/%%S\nwritable = yes\n' >smb.conf; ashlar share import smb.conf --force --map /gluster=main:/
		! smbclient //$N1/bob -c ls`)
	s.sh("smbclient //$N2/bob -U bob -c 'put f'")
	s.has(s.withMount("stat -c '%n %U %a' home/* home/*/*"), "home/MYSERVER root 755", "home/MYSERVER/bob bob 700")
	s.has(s.sh("! smbclient //$N1/bob -c 'get f -'"), "NT_STATUS")
	s.has(s.sh("ashlar share remove homes; ! smbclient //$N2/bob -U bob -c ls"), "BAD_NETWORK_NAME")
}

// macOS reads the size of the disk, less the bands of each backup, and needs durable handles.
func timeMachine(s *site) {
	s.withMount("mkdir backups")
	s.has(s.sh(`ashlar share add backups main:/backups/%U --time-machine --time-machine-size 10Gi
		printf '<dict>\n<key>band-size</key>\n<integer>1073741824</integer>\n</dict>\n' >plist
		smbclient //$N1/backups -c 'mkdir a.sparsebundle; cd a.sparsebundle; put plist Info.plist; mkdir bands; put plist bands/0; cd /; ls'
		smbclient //$N2/backups -U bob -c ls
		smbtorture //$N3/backups smb2.durable-v2-open.reopen2; ashlar share remove backups`),
		"10485760 blocks of size 1024. 9437184 blocks available", "10485760 blocks of size 1024. 10485760 blocks available", "success: reopen2")
}

func comments(s *site) {
	const comment = `100%Used by %S, %$(PATH) and 5% of 3.5"`
	out := s.sh(`ashlar share add text main:/locks --comment '` + comment + `'; smbclient -L $N1 -g; ashlar share remove text`)
	s.has(strings.ReplaceAll(out, "\u200b", ""), "Disk|text|"+comment+"\n")
}

func movesBetweenQuotas(s *site) {
	s.has(s.sh(`head -c 2048 /dev/zero >2k; smbclient //$N1/locks -c 'mkdir limited; mkdir folder; mkdir folder/sub; put 2k folder/sub/2k'
		ashlar quota set main:/locks/limited --bytes 1Ki; smbclient //$N1/locks -c 'rename folder limited/folder' || true`), "DISK_FULL")
	s.sh(`ashlar quota set main:/locks/limited --bytes 1Mi; smbclient //$N1/locks -c 'rename folder limited/folder'
		smbclient //$N2/locks -c 'get limited/folder/sub/2k moved'; cmp 2k moved`)
	s.says(" 2 KiB", "ashlar quota get main:/locks/limited")
}

func userQuota(s *site) {
	s.sh("head -c 2048 /dev/zero >2k; ashlar quota set main:/ --user 2001 --bytes 1Ki")
	s.has(s.sh(`smbclient //$N1/locks -c 'put 2k over-quota' || true; ashlar quota remove main:/ --user 2001`), "DISK_FULL")
	s.sh("smbclient //$N1/locks -c 'put 2k within-quota'")
}
