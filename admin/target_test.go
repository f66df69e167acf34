package admin_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client/documenttest"
)

const disk1 = "iqn.2026-01.com.example:disk1"

// RFC 7143 §4.2.7.
func TestAWrongISCSINameIsRefusedWithTheReason(t *testing.T) {
	for name, why := range map[string]string{
		disk1:                                       "",
		"iqn.2001-04.com.example":                   "",
		"iqn.2026-01.x:a":                           "",
		"IQN.2017-04.com.dtedu.tgt1:D1":             "",
		"eui.02004567A425678D":                      "",
		"naa.52004567BA64678D":                      "",
		"naa.62004567BA64678D0123456789ABCDEF":      "",
		"iqn.2017.05.com.dtedu:disk1":               "followed by a date in the form YYYY-MM, for example iqn.2026-01.com.example:disk1; found",
		"iqn.2026-13.com.example:disk1":             "13 is not a valid month",
		"iqn.2012-21.com.example:disk1":             "21 is not a valid month",
		"iqn.2012-00.com.example:disk1":             "00 is not a valid month",
		"iqn.2026-1.com.example":                    "followed by a date in the form YYYY-MM, for example iqn.2026-01.com.example:disk1; found",
		"iqn.2026-011.com.example":                  "followed by a date in the form YYYY-MM, for example iqn.2026-01.com.example:disk1; found",
		"iqn.2026-01":                               "date must be followed by a reversed domain name",
		"iqn.2026-01.:disk":                         "date must be followed by a reversed domain name",
		"iqn.2026-01.com..example":                  "not a valid reversed domain name",
		"iqn.":                                      "followed by a date in the form YYYY-MM, for example iqn.2026-01.com.example:disk1; found",
		"iqn.2026-01.com.my_firm:disk_1":            "",
		"iqn.2026-01.x:a b":                         `' ' is not allowed`,
		"disk1":                                     "must start with iqn., eui. or naa.",
		"eui.0200":                                  "16 hexadecimal digits",
		"naa.02004567A425678G":                      "16 or 32 hexadecimal digits",
		"iqn.2026-01.x:" + strings.Repeat("a", 220): "the limit is 223",
	} {
		got, err := admin.ParseISCSIName(name)
		switch {
		case why == "" && (err != nil || got != strings.ToLower(name)):
			t.Errorf("%s: %q, %v", name, got, err)
		case why != "" && (!errors.Is(err, ashlar.Invalid) || !strings.Contains(err.Error(), why)):
			t.Errorf("%s: %v; want it to say %q", name, err, why)
		}
	}
}

// Hosts have targets with such names, which initiators log in to.
func TestATargetThatMovesKeepsItsName(t *testing.T) {
	for name, ok := range map[string]bool{
		"example.org:Rescue.iso": true, "mycloud": true, "iqn.2016-22.com.example:disk1": true, "ign.2016-2.com.example:lvm": true,
		"": false, "12": false, "a b": false, "a/b": false, "a\x1b": false, strings.Repeat("a", 224): false,
	} {
		all := new(admin.Targets)
		x, err := all.Adopt(admin.Target{Name: name})
		if (err == nil) != ok || ok && x.Name != strings.ToLower(name) {
			t.Errorf("%q: %+v, %v", name, x, err)
		}
		if _, err := new(admin.Targets).Add(admin.Target{Name: name}); err == nil {
			t.Errorf("%q is taken for a new target", name)
		}
	}
}

func TestAnInitiatorIsAllowedByTheNameItLogsInWith(t *testing.T) {
	for name, want := range map[string]string{
		"iqn.1991-05.com.microsoft:MY_PC": "iqn.1991-05.com.microsoft:my_pc",
		"iqn.2017.05.com.dtedu:host":      "iqn.2017.05.com.dtedu:host",
		"iqn.2026-01.com.example:größe":   "iqn.2026-01.com.example:größe",
		"iqn.2026-01.x:a b":               "",
		"iqn.2026-01.x:\x1b[31m":          "",
		"host":                            "",
	} {
		if got, err := admin.ParseInitiatorName(name); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v", name, got, err)
		}
	}
}

func TestAnInitiatorMatchesNameAndAddressWhenBothAreGiven(t *testing.T) {
	const me = "iqn.1993-08.org.debian:01:abc"
	both := admin.ACL{Addresses: []string{"10.0.0.0/8", "fd00::/8"}, Initiators: []string{me}}
	for _, c := range []struct {
		acl  admin.ACL
		name string
		from string
		want bool
	}{
		{admin.ACL{}, me, "10.0.0.1", false},
		{both, me, "10.1.2.3", true},
		{both, strings.ToUpper(me), "10.1.2.3", true},
		{both, me, "::ffff:10.1.2.3", true},
		{both, me, "fd00::1", true},
		{both, me, "192.168.0.1", false},
		{both, me + "x", "10.1.2.3", false},
		{admin.ACL{Addresses: []string{"ALL"}}, me, "192.168.0.1", true},
		{admin.ACL{Addresses: []string{"ALL"}, Initiators: []string{me}}, "iqn.2026-01.other", "192.168.0.1", false},
		{admin.ACL{Initiators: []string{me}}, me, "192.168.0.1", true},
		{admin.ACL{Addresses: []string{"192.168.0.1"}}, me, "192.168.0.1", true},
		{admin.ACL{Addresses: []string{"192.168.0.1"}}, me, "192.168.0.2", false},
	} {
		if got := c.acl.Allows(c.name, netip.MustParseAddr(c.from)); got != c.want {
			t.Errorf("%+v allows %s from %s: %v", c.acl, c.name, c.from, got)
		}
	}
}

func TestSourcesAreImagesAndFilesOfVolumes(t *testing.T) {
	for s, want := range map[string]string{
		"default/disk1": "default/disk1", "main:/vm/disk.img": "main:/vm/disk.img", "main:/a/../b": "main:/b",
	} {
		if got, err := admin.ParseSource(s); err != nil || got.String() != want {
			t.Errorf("%s: %v, %v", s, got, err)
		}
	}
	for s, why := range map[string]string{
		"/dev/sdb": "ashlar image create", "disk": "POOL/IMAGE", "": "POOL/IMAGE", "main:": "VOLUME:/path", "main:/": "VOLUME:/path", "a/b/c": "POOL/IMAGE",
	} {
		if _, err := admin.ParseSource(s); !errors.Is(err, ashlar.Invalid) || !strings.Contains(err.Error(), why) {
			t.Errorf("%q: %v", s, err)
		}
	}
}

func store(t *testing.T, docs ashlar.DocumentStore, secret string) *admin.TargetStore {
	t.Helper()
	s, err := admin.NewTargetStore(docs, []byte(secret))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func change(t *testing.T, s *admin.TargetStore, edit func(*admin.Targets) error) {
	t.Helper()
	if err := s.Change(t.Context(), edit); err != nil {
		t.Fatal(err)
	}
}

func add(name string) func(*admin.Targets) error {
	return func(x *admin.Targets) error {
		_, err := x.Add(admin.Target{Name: name})
		return err
	}
}

func TestOfTwoChangesAtOnceNoneIsLost(t *testing.T) {
	docs := new(documenttest.Memory)
	s := store(t, docs, "secret")
	change(t, s, add(disk1))
	// Another adds a target, and so takes the number, while this one is added.
	docs.BeforePut = func() { change(t, s, add(disk1+"b")) }
	calls := 0
	change(t, s, func(x *admin.Targets) error { calls++; return add(disk1 + "c")(x) })
	got, err := s.Read(t.Context())
	if err != nil || calls != 2 || len(got.List) != 3 || got.ByID(2).Name != disk1+"b" || got.ByID(3).Name != disk1+"c" || got.Changes() != 3 {
		t.Fatalf("after %d calls %v %+v", calls, err, got)
	}
}

func TestAChangeIsMadeWholeOrNotAtAll(t *testing.T) {
	docs := new(documenttest.Memory)
	s := store(t, docs, "secret")
	err := s.Change(t.Context(), func(x *admin.Targets) error {
		if err := add(disk1)(x); err != nil {
			return err
		}
		x.List[0].LUNs = []admin.LUN{{Number: 1, Source: "/dev/sdb"}}
		return add(disk1 + "b")(x)
	})
	if !errors.Is(err, ashlar.Invalid) || !strings.Contains(err.Error(), "LUN 1 of "+disk1) {
		t.Fatalf("it says %v", err)
	}
	if strings.Count(err.Error(), ashlar.Invalid.String()) != 1 {
		t.Errorf("the error repeats its kind: %v", err)
	}
	if all, _, _ := docs.Documents(t.Context(), ""); len(all) != 0 {
		t.Errorf("left %v", all)
	}
	change(t, s, func(*admin.Targets) error { return nil })
	if all, _, _ := docs.Documents(t.Context(), ""); len(all) != 0 {
		t.Errorf("a change of nothing left %v", all)
	}
}

func TestWhatIsTooMuchForOneCommitIsRefusedWhole(t *testing.T) {
	docs := new(documenttest.Memory)
	s := store(t, docs, "secret")
	err := s.Change(t.Context(), func(x *admin.Targets) error {
		for i := range 300 {
			if err := add(fmt.Sprint(disk1, i))(x); err != nil {
				return err
			}
		}
		return nil
	})
	if !errors.Is(err, ashlar.TooBig) || !strings.Contains(err.Error(), "the limit is 255") {
		t.Errorf("300 targets: %v", err)
	}
	err = s.Change(t.Context(), func(x *admin.Targets) error {
		d, err := x.Add(admin.Target{Name: disk1})
		for i := range 1000 {
			d.ACL.Initiators = append(d.ACL.Initiators, fmt.Sprintf("iqn.2026-01.%0150d", i))
		}
		return err
	})
	if !errors.Is(err, ashlar.TooBig) {
		t.Errorf("rules of 160 KB: %v", err)
	}
}

func TestSecretsAreEncryptedAndNeverShown(t *testing.T) {
	const secret = "correct horse battery"
	docs := new(documenttest.Memory)
	s := store(t, docs, "the cluster's")
	change(t, s, func(x *admin.Targets) error { return x.AddAccount("user", []byte(secret), false) })
	x, err := s.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if got, err := x.Secret("user"); err != nil || string(got) != secret {
		t.Errorf("the secret is %q, %v", got, err)
	}
	shown := fmt.Sprintf("%v %+v", x.Account("user"), *x.Account("user"))
	all, _, _ := docs.Documents(t.Context(), "")
	for _, d := range all {
		shown += string(d.Value)
	}
	b, err := json.Marshal(x)
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(shown, secret) || bytes.Contains(b, []byte(secret)) {
		t.Errorf("the secret is shown: %s %s", shown, b)
	}
	other, err := store(t, docs, "another's").Read(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := other.Secret("user"); !errors.Is(err, ashlar.Auth) {
		t.Errorf("with another cluster's secret: %v", err)
	}
	// A sealed secret is that of its account only.
	x.Account("user").Name = "root"
	if got, err := x.Secret("root"); err == nil {
		t.Errorf("under another name it is %q", got)
	}
}

func TestAnAccountGoesWithWhatBindsIt(t *testing.T) {
	s := store(t, new(documenttest.Memory), "secret")
	change(t, s, func(x *admin.Targets) error {
		d, err := x.Add(admin.Target{Name: disk1, ACL: admin.ACL{Addresses: []string{"ALL"}}})
		return errors.Join(err, x.AddAccount("in", []byte("one"), false), x.AddAccount("out", []byte("two"), false),
			x.Bind(d, "in", false), x.Bind(d, "out", true), x.Bind(nil, "in", false))
	})
	err := s.Change(t.Context(), func(x *admin.Targets) error {
		if err := x.Bind(x.ByID(1), "in", false); !errors.Is(err, ashlar.Exist) {
			t.Errorf("bound twice: %v", err)
		}
		return x.Bind(x.ByID(1), "in", true)
	})
	if !errors.Is(err, ashlar.Busy) || !strings.Contains(err.Error(), "out") {
		t.Errorf("a second outgoing account: %v", err)
	}
	change(t, s, func(x *admin.Targets) error { return errors.Join(x.RemoveAccount("in"), x.RemoveAccount("out")) })
	x, err := s.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if in, _ := x.DiscoveryAccounts(); len(in)+len(x.Accounts)+len(x.ByID(1).Accounts)+len(x.ByID(1).Outgoing) != 0 {
		t.Errorf("left %+v %v", x.ByID(1), in)
	}
}

// Hosts take disks of one identity for paths to one disk.
func TestAnIdentityIsThatOfOneDisk(t *testing.T) {
	const tgt = "60000000000000000e00000000010001" // as tgt has it
	for _, c := range []struct {
		a, b admin.LUN
		want error
	}{
		{admin.LUN{Source: "default/a", NAA: tgt}, admin.LUN{Source: "default/b"}, nil},
		{admin.LUN{Source: "default/a", NAA: tgt}, admin.LUN{Source: "default/a", NAA: tgt}, nil},
		{admin.LUN{Source: "default/a", NAA: tgt}, admin.LUN{Source: "default/b", NAA: strings.ToUpper(tgt)}, ashlar.Exist},
		{admin.LUN{Source: "default/a", SCSIID: "x"}, admin.LUN{Source: "default/b", SCSIID: "x"}, ashlar.Exist},
		{admin.LUN{Source: "default/a", SCSIID: "x"}, admin.LUN{Source: "default/b", SCSIID: "x", Vendor: "ACME"}, nil},
		{admin.LUN{Source: "default/a", NAA: tgt[1:]}, admin.LUN{Source: "default/b"}, ashlar.Invalid},
		{admin.LUN{Source: "default/a", NAA: "5" + tgt[1:]}, admin.LUN{Source: "default/b"}, ashlar.Invalid},
		{admin.LUN{Source: "default/a", NAA: "500000000000000g"}, admin.LUN{Source: "default/b"}, ashlar.Invalid},
	} {
		s := store(t, new(documenttest.Memory), "secret")
		err := s.Change(t.Context(), func(all *admin.Targets) error {
			c.a.Number, c.b.Number = 1, 2
			_, err := all.Add(admin.Target{Name: disk1, LUNs: []admin.LUN{c.a, c.b}})
			return err
		})
		if !errors.Is(err, c.want) {
			t.Errorf("%+v and %+v: %v, want %v", c.a, c.b, err, c.want)
		}
	}
	for want, l := range map[string]admin.LUN{
		"33000000000000001": {}, "1ASHLAR_x": {SCSIID: "x"}, "3" + tgt: {SCSIID: "x", NAA: tgt}, "33000000000000002": {NAA: "3000000000000002"},
	} {
		if got := admin.UnitWWID(&l, 1); got != want {
			t.Errorf("%+v is %s, want %s", l, got, want)
		}
	}
}
