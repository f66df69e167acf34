package admin

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// The security flavors of ExportRule.Sec.
const (
	SecSys   = "sys"   // the client states the user
	SecKrb5  = "krb5"  // Kerberos authentication
	SecKrb5i = "krb5i" // Kerberos authentication and integrity
	SecKrb5p = "krb5p" // Kerberos authentication, integrity and encryption
)

// The transport security modes of ExportRule.Xprtsec.
const (
	XprtsecNone = "none" // plain TCP
	XprtsecTLS  = "tls"  // TLS, with or without a client certificate
	XprtsecMTLS = "mtls" // TLS with a key of the cluster
)

// Flavors returns the security flavors of the rule in order of preference.
func (r *ExportRule) Flavors() []string { return strings.Split(cmp.Or(r.Sec, SecSys), ":") }

// TakesSec reports whether the rule accepts a security flavor.
func (r *ExportRule) TakesSec(flavor string) bool { return listHas(cmp.Or(r.Sec, SecSys), flavor) }

// TakesXprtsec reports whether the rule accepts a transport security mode.
func (r *ExportRule) TakesXprtsec(mode string) bool {
	return r.Xprtsec == "" || listHas(r.Xprtsec, mode) || mode == XprtsecMTLS && listHas(r.Xprtsec, XprtsecTLS)
}

func listHas(list, word string) bool {
	for w := range strings.SplitSeq(list, ":") {
		if w == word {
			return true
		}
	}
	return false
}

// SetSecurity sets Sec and Xprtsec from colon-separated or comma-separated lists. It ignores case.
func (r *ExportRule) SetSecurity(sec, xprtsec string) (err error) {
	if r.Sec, err = parseList("sec", sec, SecSys, SecKrb5, SecKrb5i, SecKrb5p); err != nil {
		return err
	}
	r.Xprtsec, err = parseList("xprtsec", xprtsec, XprtsecNone, XprtsecTLS, XprtsecMTLS)
	if r.Sec == SecSys {
		r.Sec = ""
	}
	if r.TakesXprtsec(XprtsecNone) && r.TakesXprtsec(XprtsecTLS) {
		r.Xprtsec = ""
	}
	return err
}

func parseList(option, list string, known ...string) (string, error) {
	var words []string
	for w := range strings.SplitSeq(strings.ReplaceAll(strings.ToLower(list), ",", ":"), ":") {
		if list != "" && !slices.Contains(known, w) {
			return "", fmt.Errorf("invalid %s %q: expected one or more of %s", option, list, strings.Join(known, ":"))
		}
		if !slices.Contains(words, w) {
			words = append(words, w)
		}
	}
	return strings.Join(words, ":"), nil
}

// An older release would ignore Sec and Xprtsec, serve the export unprotected, and drop both fields
// when it rewrites the document. So if any rule has either field, the stored To of every rule is "TO
// sec=SEC xprtsec=XPRTSEC". An older release matches no client against that, and preserves it.
const secMark, xprtsecMark = " sec=", " xprtsec="

func encodeExport(e Export) ([]byte, error) {
	if slices.ContainsFunc(e.Rules, func(r ExportRule) bool { return r.Sec+r.Xprtsec != "" }) {
		e.Rules = slices.Clone(e.Rules)
		for i := range e.Rules {
			r := &e.Rules[i]
			r.To, r.Sec, r.Xprtsec = r.To+secMark+r.Sec+xprtsecMark+r.Xprtsec, "", ""
		}
	}
	return json.Marshal(e)
}

func decodeExport(d ashlar.Document, e *Export) error {
	if err := json.Unmarshal(d.Value, e); err != nil {
		return ashlar.E("read", ashlar.Corrupt, "configuration record "+d.Name, err)
	}
	for i := range e.Rules {
		r := &e.Rules[i]
		r.To, r.Xprtsec, _ = strings.Cut(r.To, xprtsecMark)
		r.To, r.Sec, _ = strings.Cut(r.To, secMark)
	}
	return nil
}
