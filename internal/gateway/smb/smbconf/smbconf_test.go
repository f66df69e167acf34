package smbconf

import (
	"fmt"
	"os"
	"os/exec"
	"path"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"golang.org/x/text/encoding/unicode"

	"github.com/ashlarfs/ashlar/admin"
)

func sample(t testing.TB, name string) string {
	t.Helper()
	b, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func has(t *testing.T, text string, want ...Entry) File {
	t.Helper()
	f, err := Read(strings.NewReader(text))
	if d := cmp.Diff(want, f.Entries, cmpopts.EquateEmpty(), cmpopts.IgnoreFields(Entry{}, "Line")); err != nil || d != "" {
		t.Errorf("%v\n%s", err, d)
	}
	return f
}

func TestTheFileOfAClusterWithCTDBIsTakenOver(t *testing.T) {
	f := has(t, sample(t, "ctdb.conf"),
		Entry{Dir: "/home", UserDir: "%S", Share: admin.Share{Name: "homes", Hidden: true, Mode: admin.ShareLocks}},
		Entry{Dir: "/gluster/share", Share: admin.Share{Name: "resource", Guest: true, Users: []string{"centostest"}, Mode: admin.ShareLocks}})
	if f.Name != "MYSERVER" || f.Workgroup != "MYGROUP" || !strings.Contains(strings.Join(f.Notes, ""), "line 11: [homes] does not allow guests") {
		t.Errorf("%+v", f)
	}
}

func TestDirectoriesOfUsersAndTimeMachineAreImported(t *testing.T) {
	has(t, `[homes]
		path = /gluster/home/%D/%S
		valid users = %S, %D%w%S
		root preexec = /usr/local/bin/mkhome %U
		[backup]
		path = /srv/%S/%U/mac
		vfs objects = fruit streams_xattr
		fruit:time machine = yes
		fruit:time machine max size = 1T
		[other]
		path = %H
		fruit:time machine = yes
		fruit:time machine max size = 1T`,
		Entry{Dir: "/gluster/home", UserDir: "%D/%S", Share: admin.Share{Name: "homes", ReadOnly: true, Users: []string{"%S", "%D%w%S"}, Mode: admin.ShareLocks}},
		Entry{Dir: "/srv/backup", UserDir: "%U/mac", Share: admin.Share{
			Name: "backup", ReadOnly: true, Mode: admin.ShareDurable, Options: map[string]string{admin.TimeMachineOption: "yes", admin.TimeMachineSizeOption: "1T"},
		}},
		Entry{Dir: "/home", UserDir: "%U", Share: admin.Share{Name: "other", ReadOnly: true, Mode: admin.ShareLocks}})
	for _, line := range []string{"path = /same", "path = /home/%m/%U", "vfs objects = worm"} {
		if f := has(t, "[homes]\n"+line); !strings.Contains(strings.Join(f.Notes, ""), "line 2: [homes] is left out") {
			t.Errorf("%s: %q", line, f.Notes)
		}
	}
}

func TestLinksThatWereNotFollowedAreNot(t *testing.T) {
	has(t, "[global]\nfollow symlinks = no\n[a]\npath = /a", Entry{Dir: "/a", Share: admin.Share{
		Name: "a", ReadOnly: true, Mode: admin.ShareLocks, Options: map[string]string{"follow symlinks": "no"},
	}})
}

func TestACommentMayBeInLatin1(t *testing.T) {
	has(t, "# caf\xe9\n[a]\npath = /a\ncomment = Donn\xe9es", Entry{Dir: "/a", Share: admin.Share{
		Name: "a", Comment: "Données", ReadOnly: true, Mode: admin.ShareLocks,
	}})
}

func syntaxEntries() []Entry {
	team := admin.Share{
		Name: "Team Files", Comment: "Größe ; is no comment", Users: []string{"ann", "bob", "c d", `@DOM\e f`, "+g"},
		Mode: admin.ShareLocks, Options: map[string]string{"create mask": "0640", "hosts allow": "10."},
	}
	twin := team
	twin.Name, twin.Hidden = "twin", true
	pub := admin.Share{Name: "pub", ReadOnly: true, Guest: true, Mode: admin.ShareDurable, Options: map[string]string{"create mask": "0640", "force group": "staff"}}
	return []Entry{{Dir: "/srv/team files", Share: team}, {Dir: "/srv/twin", Share: twin}, {Dir: "/srv/pub", Share: pub}}
}

func TestAFileIsReadHoweverItWasSaved(t *testing.T) {
	text := sample(t, "syntax.conf")
	dos := strings.ReplaceAll(text, "\n", " \r\n")
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(dos)
	if err != nil {
		t.Fatal(err)
	}
	for _, saved := range []string{text, strings.TrimSpace(text), "\ufeff" + dos + "\x1a", wide, strings.ReplaceAll(text, "\n", "\r")} {
		has(t, saved, syntaxEntries()...)
	}
}

// What testparm prints has no synonyms, and each section once with all that differs from [global].
func TestSambaReadsTheSame(t *testing.T) {
	if _, err := exec.LookPath("testparm"); err != nil {
		t.Skip("Samba is not installed")
	}
	out, err := exec.CommandContext(t.Context(), "testparm", "-s", "testdata/syntax.conf").Output()
	if err != nil {
		t.Fatal(err)
	}
	has(t, strings.ReplaceAll(string(out), "copy =", "; copy ="), syntaxEntries()...)
}

func TestWhatCanNotBeTakenOverIsRefusedByLine(t *testing.T) {
	var many strings.Builder
	for i := range admin.SharesMax + 1 {
		fmt.Fprintf(&many, "[s%d]\n", i)
	}
	const share = "[a]\npath=/a\n"
	for _, c := range [][2]string{
		{"[a", "line 1: the section name has no closing ]"},
		{"[a]\npath=/srv/%m", "line 2: path must be an absolute path"},
		{"[a]\npath=srv", "line 2: path must be an absolute path"},
		{share + "writable = no ; for now", `line 3: writable ends in the comment "; for now"`},
		{share + "include = users.conf", "line 3: cannot import the configuration that include"},
		{share + "copy = b", "line 3: cannot copy [b]"},
		{share + "root preexec close = yes", "line 3: root preexec close restricts access and cannot be imported"},
		{share + "[global]\nServer Signing = Mandatory", "line 4: Server Signing restricts access and cannot be imported"},
		{share + "[global]\nhosts deny = 10.", "line 4: hosts deny applies to [a]"},
		{"[global]\nsmb encrypt = required\n" + share + "smb encrypt = off", "line 2: smb encrypt applies to [a]"},
		{"[\x00a\x00]\x00", "not text"},
		{many.String(), "too many shares: the limit is 1024"},
		{strings.Repeat("a\\\n", lineMax+1), "line 1: the line is longer than"},
		{strings.Repeat("\n", fileMax+1), "too large"},
	} {
		if _, err := Read(strings.NewReader(c[0])); err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%.60q: %v; want %s", c[0], err, c[1])
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add(sample(f, "ctdb.conf"))
	f.Add(sample(f, "syntax.conf"))
	f.Add("[a]\ncopy=a\n[global]\ncopy=a\n=\n\\")
	f.Fuzz(func(t *testing.T, text string) {
		file, err := Read(strings.NewReader(text))
		if notes := strings.Join(file.Notes, ""); strings.ContainsAny(notes, "\n\x1b") {
			t.Errorf("notes that are no plain lines: %q", notes)
		}
		for _, e := range file.Entries {
			if err == nil && (!path.IsAbs(e.Dir) || e.Line < 1) {
				t.Errorf("%+v", e)
			}
		}
	})
}
