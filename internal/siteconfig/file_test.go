package siteconfig

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
)

// reread writes an item and parses it again.
func reread[T any](t *testing.T, k *kind[T], item *T) *T {
	t.Helper()
	var b strings.Builder
	encoded := k.encode(item)
	encoded.write(&b, k.name, k.header(), "")
	f, err := Parse("file", []byte(b.String()))
	if err != nil {
		t.Fatalf("%v in:\n%s", err, &b)
	}
	again, err := k.decode(f.items[k.name][0], nil)
	if err != nil {
		t.Fatal(err)
	}
	return again
}

func FuzzAnyTextAndNumberSurvive(f *testing.F) {
	for _, text := range []string{"a", "it's", `"\`, "\nfirst\nlast\n", "a\r\nb", "'''", "\x00\x7f\u202e", "\xff\xfe", "日本\t"} {
		f.Add(text, uint64(len(text))<<30)
	}
	f.Add("", ^uint64(0))
	f.Fuzz(func(t *testing.T, text string, n uint64) {
		want := &schema.Quota{Volume: "v" + text, Path: text, Bytes: n, Inodes: n}
		if got := reread(t, quotaKind, want); *got != *want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

func FuzzParse(f *testing.F) {
	f.Add("")
	f.Add("[[pool]\nname =")
	f.Add("[[pool]]\nname = 'a'\nrepair_after = '1h'\n[[target]]\nname = 'x'\nluns = [{lun = 1, limits.iops = 5}]\n")
	f.Add("[[address]]\naddress = 7\n[smb]\nenabled = [1]\n[[share]]\noptions.a.b = 1\n")
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := Parse("file", []byte(text)); err != nil && !errors.Is(err, ashlar.Invalid) {
			t.Errorf("%v is not of the kind Invalid", err)
		}
	})
}

func TestNestedSettingsSurvive(t *testing.T) {
	target := &admin.Target{
		Name: "iqn.2026-01.com.example:a", ID: 3, Redirect: &admin.TargetRedirect{Addr: "192.0.2.1:3260"}, Settings: map[string]string{"a b.c": ""},
		ACL:  admin.ACL{Addresses: []string{"ALL"}},
		LUNs: []admin.LUN{{Removable: true}, {Number: 1, Source: "default/a", Limits: admin.IOLimits{Bandwidth: 1<<20 + 1}}},
	}
	if got := reread(t, targetKind, target); !reflect.DeepEqual(got, target) {
		t.Errorf("got %+v, want %+v", got, target)
	}
	p := &pool{Pool: schema.Pool{Name: "p", Domain: "rack", RepairAfter: 49*time.Hour + 1500*time.Millisecond, ImageTrash: new(time.Duration(0))}}
	if got := reread(t, poolKind, p); !reflect.DeepEqual(got, p) {
		t.Errorf("got %+v, want %+v", got, p)
	}
}

func TestARuleSquashesToRootOnlyIfTheFileSaysSo(t *testing.T) {
	f, err := Parse("file", []byte("\ufeff[[export]]\r\nvolume = 'main'\r\nrules = [{to = 'ALL'}, {to = '::1', uid = 0}]\r\n"))
	if err != nil {
		t.Fatal(err)
	}
	e, _ := exportKind.decode(f.items["export"][0], nil)
	if e = reread(t, exportKind, e); e.Rules[0].UID != ashlar.Nobody || e.Rules[0].Squash != admin.SquashRoot || e.Rules[1].UID != 0 {
		t.Errorf("the rules are %+v", e.Rules)
	}
}

func TestParseNamesEveryMistakeButNoSecret(t *testing.T) {
	_, err := Parse("site.toml", []byte(`
chap_account = [{name = "a", secret = 123456789}]
pool = [{name = "p", replicas = 300}, {replicas = 1}, {name = "q", repair_after = 10}]
share = [{name = "A b", volume = "v", path = "/"}, {name = "ab", volume = "v", path = "/"}, {name = "c", readonly = true}]
address = [{address = "10.0.0.5", interface = "eth0"}]
s3.trusted_proxies = ["proxy"]
[[smb]]
[[volumes]]
`))
	for _, want := range []string{
		`site.toml: chap_account "a": secret: expected a text in quotes`,
		`pool "p": replicas: 300 is too large`,
		`[[pool]] number 2: the setting name is missing`,
		`pool "q": repair_after: "10" is not a valid duration`,
		`share "ab": the file has this item twice`,
		`share "c": unknown setting "readonly"; did you mean "read_only"?`,
		`address: expected an IP address with a prefix length`,
		`trusted_proxies: entry 1: expected an IP address or a network`,
		`smb must be written as [smb]`,
		`unknown section "volumes"; did you mean "volume"?`,
	} {
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "123456789") {
			t.Errorf("the error lacks %q, or has the secret: %v", want, err)
		}
	}
}

func TestADifferenceHidesSecrets(t *testing.T) {
	got := accountKind.compare(&schema.CHAPAccount{Name: "a", Secret: "new"}, &schema.CHAPAccount{Name: "a", Secret: "old"})
	if want := []Difference{{"secret", hiddenSecret, hiddenSecret}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestAListOfNetworksAcceptsAddresses(t *testing.T) {
	s, err := s3Kind.decode(rawItem{"trusted_proxies": []any{"127.0.0.2", "::1", "::ffff:10.0.0.1", "10.0.0.0/8"}}, nil)
	if err != nil || fmt.Sprint(s.TrustedProxies) != "[127.0.0.2/32 ::1/128 10.0.0.1/32 10.0.0.0/8]" {
		t.Errorf("got %v, %v", s, err)
	}
}
