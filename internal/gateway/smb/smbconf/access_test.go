package smbconf

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestARestrictionIsImportedOrRefused(t *testing.T) {
	const share = "[a]\npath = /a\n"
	for text, want := range map[string]string{
		share + "vfs objects = worm":                                 "line 3: the module worm",
		"[global]\nVFS Object = fruit, ReadOnly:x\n" + share:         "line 2: the module readonly",
		share + "[global]\nvfs objects = acl_tdb":                    "line 4: the module acl_tdb",
		"[t]\nvfs objects = virusfilter\n" + share + "copy = t":      "line 2: the module virusfilter",
		share + "ACL_xattr : Ignore System ACLs = True":              "Windows ACLs alone",
		share + "[global]\nacl_xattr:ignore system acls = yes":       "Windows ACLs alone",
		"server signing = enforced\n" + share:                        "line 1: server signing restricts access and cannot be imported",
		"server signing = force\n" + share + "server signing = auto": "line 1: server signing restricts access and cannot be imported",
		"min protocol = SMB3\n" + share:                              "min protocol restricts access and cannot be imported",
		"ntlm auth = disabled\n" + share:                             "ntlm auth restricts access and cannot be imported",
		"restrict anonymous = 2\n" + share:                           "restrict anonymous restricts access and cannot be imported",
		"root = /jail\n" + share:                                     "root restricts access and cannot be imported",
		"interfaces = eth1\nbind interfaces only = yes\n" + share:    "line 2: bind interfaces only restricts access and cannot be imported",
		"guest account = ftp\n" + share + "public = yes":             "guest account restricts access and cannot be imported",
		"winbind separator = +\n" + share + "invalid users = D+bob":  "winbind separator restricts access and cannot be imported",
		"smb encrypt = enforced\n" + share + "smb encrypt = no":      "smb encrypt applies to [a]",
		"hosts allow = 10.\n" + share + "hosts deny = 10.0.0.5":      "line 1: hosts allow applies to [a]",
		"deny hosts = 10.0.0.5\n" + share + "allow hosts = 10.":      "line 1: deny hosts applies to [a]",
		"security = ADS\nobey pam restrictions = yes\n" + share:      "line 2: obey pam restrictions may deny",
		"obey pam restrictions = 1\nserver role = member\n" + share:  "line 1: obey pam restrictions may deny",
		"server role = dc\n" + share:                                 "line 1: a domain controller requires signing",
		share + "hide unwriteable files = yes":                       "hide unwriteable files restricts access and cannot be imported",
		share + "valid user = alice":                                 "line 3: unknown parameter valid user",
		share + "valid users alice":                                  "line 3: expected [SECTION] or NAME = VALUE",
		share + `valid users = ""`:                                   "line 3: valid users lists no user",
		share + "[global]\ninvalid users = bob":                      "line 4: invalid users in [global] appears after [a]",
		share + "[IPC$]\nhosts deny = ALL":                           "line 4: hosts deny of [IPC$]",
		share + "invalid users = Andr\xe9":                           "line 3: invalid users is not in UTF-8",
	} {
		if _, err := Read(strings.NewReader(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v; want %s", text, err, want)
		}
	}
}

func TestARestrictionOfNoImportedShareIsHarmless(t *testing.T) {
	const share = "[a]\npath = /a\n"
	for _, text := range []string{
		"hosts allow = 10.\n" + share + "hosts deny = all",
		"hosts allow = 10.\nhosts deny = 10.0.0.5\n" + share,
		"server role = standalone server\nobey pam restrictions = yes\n" + share,
		"security = ads\nobey pam restrictions = no\n" + share,
		share + "[homes]\nvfs objects = worm\nfrobnicate = yes",
		"vfs objects = worm\n" + share + "vfs objects = catia fruit streams_xattr",
		"guest account = ftp\nwinbind use default domain = yes\nserver signing = auto\n# Donn\xe9es\n" + share,
	} {
		if f, err := Read(strings.NewReader(text)); err != nil || len(f.Entries) != 1 {
			t.Errorf("%q: %v, %+v", text, err, f.Entries)
		}
	}
}

func TestEverySpellingOfRequiredEncryptionIsImported(t *testing.T) {
	for _, word := range []string{"Required", "mandatory", "force", "forced", "ENFORCED"} {
		f, err := Read(strings.NewReader("smb encrypt = " + word + "\n[a]\npath = /a"))
		if err != nil || f.Entries[0].Share.Options["server smb encrypt"] != "required" {
			t.Errorf("%s: %v, %+v", word, err, f.Entries)
		}
	}
}

func TestConcatenatedFilesKeepTheirSections(t *testing.T) {
	f, err := Read(strings.NewReader("\ufeff[pub]\r\npath = /pub\r\nguest ok = yes\r\n\ufeff[staff]\r\n\u00a0path = /staff\r\n"))
	if err != nil || len(f.Entries) != 2 || f.Entries[0].Dir != "/pub" || f.Entries[1].Share.Guest {
		t.Errorf("%v, %+v", err, f.Entries)
	}
}

func TestSharesOfClusterFileSystemsNameTheirVolume(t *testing.T) {
	for lines, want := range map[string]string{
		"vfs objects = glusterfs\nglusterfs:volume = staff": "staff",
		"vfs objects = glusterfs":                           "a",
		"vfs objects = ceph\nceph:filesystem = home":        "home",
		"vfs objects = ceph_new":                            "cephfs",
		"vfs objects = glusterfs_fuse":                      "",
	} {
		f, err := Read(strings.NewReader("[a]\npath = /\n" + lines))
		if err != nil || f.Entries[0].Volume != want {
			t.Errorf("%q: %v, %+v; want volume %q", lines, err, f.Entries, want)
		}
	}
}

func testparm(t *testing.T, args ...string) string {
	t.Helper()
	if _, err := exec.LookPath("testparm"); err != nil {
		t.Skip("Samba is not installed")
	}
	out, err := exec.CommandContext(t.Context(), "testparm", args...).Output()
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

// Samba's defaults restrict nothing, so the allow-list has to know every parameter with its default.
func TestAllDefaultsOfSambaAreAccepted(t *testing.T) {
	conf := filepath.Join(t.TempDir(), "smb.conf")
	if err := os.WriteFile(conf, []byte("[a]\npath = /a\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if f, err := Read(strings.NewReader(testparm(t, "-sv", conf))); err != nil || len(f.Entries) != 1 {
		t.Errorf("%v\n%+v", err, f.Entries)
	}
}

func TestSynonymsOfSambaAreTreatedAlike(t *testing.T) {
	found := regexp.MustCompile(`(?m)^([^=\n]+)=.*\(synonym of (.*)\)`).FindAllStringSubmatch(testparm(t, "--show-all-parameters"), -1)
	if len(found) == 0 {
		t.Fatal("testparm lists no synonyms")
	}
	for _, m := range found {
		synonym, name := keyOf(m[1]), keyOf(m[2])
		if synonym != name && (whyHarmless(name) == "" || whyHarmless(synonym) == "") {
			t.Errorf("%q is not read as %q", m[1], m[2])
		}
	}
}
