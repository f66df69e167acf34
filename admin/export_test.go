package admin_test

import (
	"encoding/json"
	"errors"
	"net/netip"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client/documenttest"
)

func TestExportsAreKept(t *testing.T) {
	ctx, docs := t.Context(), new(documenttest.Memory)
	add := func(e admin.Export) error {
		e.AnonymousRoot = true
		return admin.AddExports(ctx, docs, e)
	}
	if err := add(admin.Export{Volume: "main", Path: "a/b/", Rules: []admin.ExportRule{{To: "10.0.0.9/8"}}}); err != nil {
		t.Fatal(err)
	}
	if err := add(admin.Export{Volume: "main", Path: "/a/b", Rules: []admin.ExportRule{{To: "10.1.2.3", Squash: admin.SquashNone}, {To: "10.0.0.0/8", ReadOnly: true}}}); err != nil {
		t.Fatal(err)
	}
	all, _, err := admin.ReadExports(ctx, docs)
	if err != nil || len(all) != 1 || all[0].Mount != "/main/a/b" || len(all[0].Rules) != 2 {
		t.Fatalf("%+v, %v", all, err)
	}
	for from, want := range map[string]string{"10.1.2.3": "10.1.2.3", "10.9.9.9": "10.0.0.0/8", "::ffff:10.9.9.9": "10.0.0.0/8", "11.0.0.1": ""} {
		got := ""
		if r := all[0].Rule(netip.MustParseAddr(from)); r != nil {
			got = r.To
		}
		if got != want {
			t.Errorf("for %s the rule for %q holds, want %q", from, got, want)
		}
	}
	for what, e := range map[ashlar.Kind]admin.Export{
		ashlar.Exist:   {Volume: "main", Path: "/c", Mount: "/main/a/b", Rules: []admin.ExportRule{{To: "ALL"}}},
		ashlar.Invalid: {Volume: "main", Path: "/c", Rules: []admin.ExportRule{{To: "ALL", Squash: "some"}}},
	} {
		if err := add(e); !errors.Is(err, what) {
			t.Errorf("%+v: %v, want %v", e, err, what)
		}
	}
	if err := admin.RemoveExport(ctx, docs, "main", "/a/b", "10.1.2.4"); !errors.Is(err, ashlar.NotExist) {
		t.Error(err)
	}
	if err := admin.RemoveExport(ctx, docs, "main", "a/b", "10.1.2.3", "10.3.0.0/8"); err != nil {
		t.Error(err)
	}
	if all, _, err := admin.ReadExports(ctx, docs); err != nil || len(all) != 0 {
		t.Errorf("left: %+v, %v", all, err)
	}
}

func TestOlderReleasesNeitherServeNorUndoAProtectedExport(t *testing.T) {
	ctx, docs := t.Context(), new(documenttest.Memory)
	rules := []admin.ExportRule{{To: "10.0.0.9", Sec: "KRB5P,krb5i", Xprtsec: "mtls"}, {To: "ALL", Sec: "sys", Xprtsec: "none:tls"}}
	if err := admin.AddExports(ctx, docs, admin.Export{Volume: "main", Rules: rules, AnonymousRoot: true}); err != nil {
		t.Fatal(err)
	}
	list, _, _ := docs.Documents(ctx, admin.ExportDocuments)
	var old admin.Export // as they read it, and write it again
	from := netip.MustParseAddr("10.0.0.9")
	if err := json.Unmarshal(list[0].Value, &old); err != nil || old.Rule(from) != nil || old.Rules[0].Sec+old.Rules[0].Xprtsec != "" {
		t.Errorf("%s: %v", list[0].Value, err)
	}
	all, _, err := admin.ReadExports(ctx, docs)
	if err != nil || all[0].Rule(from).Sec != "krb5p:krb5i" || all[0].Rule(from).Xprtsec != "mtls" {
		t.Fatalf("%+v, %v", all, err)
	}
	if err := admin.RemoveExport(ctx, docs, "main", "/", "10.0.0.9"); err != nil {
		t.Fatal(err)
	}
	list, _, _ = docs.Documents(ctx, admin.ExportDocuments)
	if err := json.Unmarshal(list[0].Value, &old); err != nil || old.Rule(from) == nil {
		t.Errorf("what asks for nothing any more is %s: %v", list[0].Value, err)
	}
}

func TestTheKeytabIsKeptUnderTheSecret(t *testing.T) {
	ctx, docs := t.Context(), new(documenttest.Memory)
	if err := admin.SetKeytab(ctx, docs, []byte("secret"), []byte("keys")); err != nil {
		t.Fatal(err)
	}
	if got, err := admin.ReadKeytab(ctx, docs, []byte("secret")); string(got) != "keys" {
		t.Errorf("%q, %v", got, err)
	}
	if _, err := admin.ReadKeytab(ctx, docs, []byte("another")); !errors.Is(err, ashlar.Auth) {
		t.Error(err)
	}
}

func TestAnUnsetAnonymousUserIsRefused(t *testing.T) {
	for _, c := range []struct {
		rule admin.ExportRule
		want error
	}{
		{admin.ExportRule{}, ashlar.Invalid},
		{admin.ExportRule{Squash: admin.SquashAll}, ashlar.Invalid},
		{admin.ExportRule{UID: ashlar.Nobody}, ashlar.Invalid},
		{admin.ExportRule{UID: ashlar.Nobody, GID: ashlar.Nobody}, nil},
		{admin.ExportRule{Squash: admin.SquashNone}, nil},
	} {
		c.rule.To = "10.0.0.0/8"
		err := admin.AddExports(t.Context(), new(documenttest.Memory), admin.Export{Volume: "main", Rules: []admin.ExportRule{c.rule}})
		if !errors.Is(err, c.want) {
			t.Errorf("%+v: got %v, want %v", c.rule, err, c.want)
		}
	}
}
