package admin

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// What ExportRule.Sec lists.
const (
	SecSys   = "sys"   // clients say who their users are
	SecKrb5  = "krb5"  // Kerberos does
	SecKrb5i = "krb5i" // and calls are signed
	SecKrb5p = "krb5p" // and encrypted
)

// What ExportRule.Xprtsec lists.
const (
	XprtsecNone = "none"
	XprtsecTLS  = "tls"  // with or without a certificate of the client
	XprtsecMTLS = "mtls" // with a key of the cluster
)

// Flavors returns what Sec lists, or stands for.
func (r *ExportRule) Flavors() []string { return strings.Split(cmp.Or(r.Sec, SecSys), ":") }

// TakesSec tells whether clients may use a flavor.
func (r *ExportRule) TakesSec(flavor string) bool { return listHas(cmp.Or(r.Sec, SecSys), flavor) }

// TakesXprtsec tells whether clients may use a transport.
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

// SetSecurity sets Sec and Xprtsec from lists in any case, with colons or commas.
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
			return "", fmt.Errorf("%s %q: want some of %s", option, list, strings.Join(known, ":"))
		}
		if !slices.Contains(words, w) {
			words = append(words, w)
		}
	}
	return strings.Join(words, ":"), nil
}

// Releases that know neither Sec nor Xprtsec would serve an export without them, and drop them when they write its
// document again. So if any rule has one, each has "TO sec=SEC xprtsec=XPRTSEC" for its To there: that is no address
// to them, and they keep it.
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
		return ashlar.E("read", ashlar.Corrupt, "document "+d.Name, err)
	}
	for i := range e.Rules {
		r := &e.Rules[i]
		r.To, r.Xprtsec, _ = strings.Cut(r.To, xprtsecMark)
		r.To, r.Sec, _ = strings.Cut(r.To, secMark)
	}
	return nil
}
