package samba

import "testing"

const debian13 = `Version 4.22.11-Debian-4.22.11+dfsg-0+deb13u1
Paths:
   LOCKDIR: /run/samba
   PIDDIR: /run/samba
Misc Defines:
   CTDB_SOCKET
Cluster support features:
   CLUSTER_SUPPORT
   CTDB_SOCKET: /run/ctdb/ctdbd.socket
`

func TestTheVersionAndPathsAreReadFromTheOutputOfSmbd(t *testing.T) {
	want := Build{"4.22.11-Debian-4.22.11+dfsg-0+deb13u1", Release{4, 22}, "/run/ctdb/ctdbd.socket", "/run/samba"}
	if got, err := parse(debian13); got != want || err != nil {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	if got, err := parse("smbd: unknown option\n"); err == nil {
		t.Errorf("output without a version gave %+v", got)
	}
}

func FuzzABuildHasAVersion(f *testing.F) {
	f.Add(debian13)
	f.Add("Version 4.")
	f.Fuzz(func(t *testing.T, text string) {
		if b, err := parse(text); err == nil && b.Version == "" {
			t.Errorf("%q gave %+v", text, b)
		}
	})
}
