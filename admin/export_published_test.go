package admin

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
)

const publishedRecord = `{"volume":"ours","path":"/d","client":"n","rules":[{"to":"ALL"}],"secret":"ABCDEFGHIJKLMNOPQRSTUVWXYZ"}`

func TestAPublicationMustMatchTheNameOfItsRecord(t *testing.T) {
	for change, want := range map[[2]string]bool{
		{"", ""}: true, {"ours", "theirs"}: false, {"/d", "/"}: false, {"ABC", "../"}: false, {"ABCDEFGH", ""}: false, {"ALL", "any"}: false,
	} {
		value := strings.Replace(publishedRecord, change[0], change[1], 1)
		if _, ok := decodePublished(ashlar.Document{Name: "export-published/ours:/d//n/", Value: []byte(value)}); ok != want {
			t.Errorf("%s: valid is %v", value, ok)
		}
	}
}

func FuzzPublishedDirectory(f *testing.F) {
	f.Add("/d//n/", publishedRecord)
	f.Fuzz(func(t *testing.T, rest, value string) {
		p, ok := decodePublished(ashlar.Document{Name: "export-published/ours:" + rest, Value: []byte(value)})
		if ok && (p.Volume != "ours" || !strings.HasPrefix(p.Export().Mount+"/", "/"+p.Secret+"/")) {
			t.Errorf("accepted %+v", p)
		}
	})
}

func TestOnlyAnExportThatPodsCanUseExposesAPublication(t *testing.T) {
	p := PublishedDirectory{Volume: "k", Path: "/csi/a/data", Rules: []ExportRule{{To: "10.0.1.0/24"}}}
	for _, c := range []struct {
		path    string
		rule    ExportRule
		exposed bool
	}{
		{"/", ExportRule{To: "10.0.0.0/8"}, true},
		{"/csi/a/data", ExportRule{To: "10.0.1.7"}, true},
		{"/csi", ExportRule{To: "ALL", Xprtsec: "tls"}, true},
		{"/", ExportRule{To: "10.0.2.0/24"}, false},
		{"/csi/b", ExportRule{To: "ALL"}, false},
		{"/", ExportRule{To: "ALL", Sec: "krb5p"}, false},
		{"/", ExportRule{To: "ALL", Xprtsec: "mtls"}, false},
	} {
		if got := p.ExposedBy(&Export{Volume: "k", Path: c.path, Rules: []ExportRule{c.rule}}); got != c.exposed {
			t.Errorf("%s, %+v: got %v", c.path, c.rule, got)
		}
	}
}
