//go:build integration

package smb

import "strings"

// A link in place of a shared directory or of its parent exposes nothing: not to a new connection, not to an
// open one, and not through a previous version. Links inside the share still work.
func symbolicLinks(s *site) {
	s.on(s.Nodes[0], "mkdir -p /run/local/pub; echo private | tee /run/local/note /run/local/pub/note")
	s.withMount(`mkdir -p above/pub/d other .snapshots/@GMT-2026.01.01-00.00.00/above
		echo public >above/pub/d/note; echo private >other/note
		ln -s d above/pub/inside; ln -s /run/local .snapshots/@GMT-2026.01.01-00.00.00/above/pub`)
	s.sh("ashlar share add links main:/above/pub")
	s.has(s.sh("smbclient //$N1/links -c 'ls; get inside/note -'"), "  inside ", "public")
	out := s.withMount(`get() { smbclient //$N1/links -c "$1" || true; }
		get 'get @GMT-2026.01.01-00.00.00/note -'
		mv above/pub above/real; ln -s ../other above/pub; get 'get note -'
		rm above/pub; mv above/real above/pub
		echo '!mv above moved; ln -s /run/local above
		get note -' | smbclient //$N1/links || true
		get 'get note -'
		! ashlar share add second main:/above/pub`)
	if s.has(out, "NT_STATUS_BAD_NETWORK_NAME", "main:/above is a symbolic link"); strings.Contains(out, "private") {
		s.Errorf("a link was followed:\n%s", out)
	}
	s.says("is a symbolic link", "ashlar smb status || true")
	s.sh("ashlar share remove links")
	s.withMount("rm -r above moved other .snapshots")
}
