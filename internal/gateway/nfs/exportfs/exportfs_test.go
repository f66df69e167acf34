package exportfs

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
)

const kept = "\ufeff# of the old server\r\n" +
	"/srv/nfs 10.0.0.0/24(rw,sync,no_subtree_check,fsid=0) \\\r\n  10.1.0.0/255.255.0.0(ro,all_squash,anonuid=1000,anongid=-2)\r\n" +
	"\r\n" +
	"\"/srv/nfs/two words\"\t-rw,async 10.0.0.7 fd00::/8(no_root_squash,insecure) # two\r\n" +
	"/srv/with\\040blank *(sec=krb5p,ro,sec=sys:none:krb5,xprtsec=tls:mtls)\r\n" +
	"/pub"

func TestAnExportsFileIsReadAsPeopleKeepIt(t *testing.T) {
	got, notes, err := Parse([]byte(kept), nil)
	if err != nil {
		t.Fatal(err)
	}
	rule := func(to string, readOnly bool, squash admin.Squash) admin.ExportRule {
		return admin.ExportRule{To: to, ReadOnly: readOnly, Squash: squash, UID: ashlar.Nobody, GID: ashlar.Nobody}
	}
	all := rule("10.1.0.0/16", true, admin.SquashAll)
	all.UID, all.GID = 1000, 1<<32-2
	none := rule("fd00::/8", false, admin.SquashNone)
	none.AnyPort = true
	guarded := rule("ALL", true, admin.SquashRoot)
	guarded.Sec, guarded.Xprtsec = "krb5p:sys:krb5", "tls:mtls"
	want := []Entry{
		{2, "/srv/nfs", "/", []admin.ExportRule{rule("10.0.0.0/24", false, admin.SquashRoot), all}},
		{5, "/srv/nfs/two words", "/two words", []admin.ExportRule{rule("10.0.0.7", false, admin.SquashRoot), none}},
		{6, "/srv/with blank", "/srv/with blank", []admin.ExportRule{guarded}},
		{7, "/pub", "/pub", []admin.ExportRule{rule("ALL", true, admin.SquashRoot)}},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	if s := strings.Join(notes, "\n"); len(notes) != 4 || !strings.Contains(s, "line 2: no_subtree_check is ignored") || !strings.Contains(s, "line 5: async") ||
		!strings.Contains(s, "line 7: /pub lists no client") || !strings.Contains(s, "line 2: because of fsid=0, clients mount /srv/nfs as /") {
		t.Errorf("notes:\n%s", s)
	}
}

// known is the Resolver of one machine.
func known(name string) ([]netip.Addr, error) {
	if name != "web" {
		return nil, errors.New("no such host")
	}
	return []netip.Addr{netip.MustParseAddr("::ffff:10.0.0.1"), netip.IPv6Loopback()}, nil
}

func TestOnlyNamesOfSingleMachinesAreResolved(t *testing.T) {
	for text, want := range map[string]string{"/a gone": "no such host", "/a @web": "wildcard or netgroup", "/a web*": "wildcard or netgroup"} {
		if _, _, err := Parse([]byte(text), known); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

// exports(5), and how nfs-utils reads it (support/nfs/exports.c and xio.c).
func TestClientsMayDoWhatTheyMightAtTheOldServer(t *testing.T) {
	for text, want := range map[string]string{
		"/a *(rw,all_squash,no_root_squash)":                 "/a ALL rw all",
		"/a *(all_squash,root_squash)":                       "/a ALL ro all",
		"/a -all_squash ::1(no_all_squash) ::2":              "/a ::1 ro root, ::2 ro all",
		"/a web(rw) ::1(rw) ::2":                             "/a 10.0.0.1 rw root, ::1 rw root, ::2 ro root",
		"/a -all_squash ::1 -rw ::2":                         "/a ::1 ro all, ::2 rw all",
		"/a 10.0.0.0/8(ro) 10.1.0.0/16(rw) 10.1.0.1(rw)":     "/a 10.0.0.0/8 ro root, 10.1.0.1 rw root",
		"/a *(ro) 10.1.0.0/16(rw) 10.0.0.0/8(ro)":            "/a ALL ro root, 10.1.0.0/16 rw root, 10.0.0.0/8 ro root",
		"/a ::1(rw)\n/b ::1\n/a/ ::2\n/a ::1(rw)":            "/a ::1 rw root, ::2 ro root; /b ::1 ro root",
		"/a\\\n::1(rw)\\ \n::2\\":                            "/a ::1 rw root, ::2 ro root",
		"#/old ::1 \\\n/a ::1 # ::2 \\\n/b ::1":              "/a ::1 ro root; /b ::1 ro root",
		"/a ::1(nocrossmnt,nordirplus,security_label,mp=/a)": "/a ::1 ro root",
	} {
		entries, _, err := Parse([]byte(text), known)
		var all []string
		for _, e := range entries {
			var rules []string
			for _, r := range e.Rules {
				rules = append(rules, r.To+map[bool]string{true: " ro ", false: " rw "}[r.ReadOnly]+string(r.Squash))
			}
			all = append(all, e.Path+" "+strings.Join(rules, ", "))
		}
		if got := strings.Join(all, "; "); err != nil || got != want {
			t.Errorf("%q: %s, %v; want %s", text, got, err, want)
		}
	}
}

func TestWhatCanNotBeTakenOverIsNamed(t *testing.T) {
	for text, want := range map[string]string{
		"/a host.example.com(rw)":    `line 1: invalid argument: "host.example.com" is a host name: replace it with an IP address`,
		"/a @group(rw)":              "wildcard or netgroup",
		"/a 10.0.0.1(rw,frobnicat)":  `option "frobnicat" is not supported`,
		"/a *(sec=lkey)":             "expected one or more of sys:krb5:krb5i:krb5p",
		"/a *(xprtsec=ssl)":          "expected one or more of none:tls:mtls",
		"/a *(xprtsec=)":             "the option needs a value",
		"/a *(sec=sys,sec=krb5,rw)":  "different options per security flavor",
		"\n\"/a 10.0.0.1":            "line 2: invalid argument: a closing quotation mark is missing",
		"a 10.0.0.1":                 "is not an absolute path",
		"/a *(ro)\n/a/ *(rw)":        "line 2: invalid argument: client ALL is listed twice",
		"/a *(fsid=0)\n/b *(fsid=0)": "/a already has fsid=0 on line 1",
		"/a 10.0.0.1(rw, sync)":      "must not contain spaces",
		"/a 192.168.1.*(rw)":         "or a network such as",
		"/a 10.0.0.0/33":             "or a network such as",
		"/a all(rw)":                 "is a host name",
		"/a gss/krb5i(rw)":           "write *(sec=krb5i)",
		"/a *(refer=/b@10.0.0.1)":    "is not supported",
		"/\x00a\x00":                 "UTF-8",
		"/a 10.0.0.1(anonuid=me)":    "must be a number",
		"/a 10.0.0.0/255.0.255.0":    "is not an IP address or a network",
		"/a 10.0.0.1 10.0.0.1(rw)":   "listed twice",
	} {
		if _, _, err := Parse([]byte(text), nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

// FuzzParse reads whatever people keep.
func FuzzParse(f *testing.F) {
	f.Add([]byte(kept))
	f.Add([]byte("/a\\"))
	f.Add([]byte("/a (ro)\n/b -ro\n/c \\0400\\777"))
	f.Fuzz(func(t *testing.T, b []byte) {
		all, _, _ := Parse(b, known)
		for _, e := range all {
			if e.Path[0] != '/' || e.Mount[0] != '/' || len(e.Rules) == 0 {
				t.Errorf("%+v", e)
			}
		}
	})
}
