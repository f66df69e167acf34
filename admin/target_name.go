package admin

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/ashlarfs/ashlar"
)

// ISCSINameMax is the longest name of an iSCSI target or initiator, in bytes
// (RFC 7143 §4.2.7.2).
const ISCSINameMax = 223

// iqnExample is a valid name for error messages.
const iqnExample = "iqn.2026-01.com.example:disk1"

// ParseISCSIName validates the name of an iSCSI target and returns it in lower case.
// There are three formats (RFC 7143 §4.2.7):
//
//	iqn.YYYY-MM.REVERSED.DOMAIN[:ANYTHING]   the domain's owner as of that month
//	eui.0123456789ABCDEF                     an EUI-64
//	naa.0123456789ABCDEF                     a NAA name of 64 or 128 bits
//
// It also accepts underscores, which the RFC forbids but many hosts use.
func ParseISCSIName(s string) (string, error) {
	name := strings.ToLower(s)
	if why := badISCSIName(name); why != nil {
		return "", ashlar.E("iSCSI name", ashlar.Invalid, strconv.Quote(s), why)
	}
	return name, nil
}

// ParseInitiatorName is like ParseISCSIName, but accepts every name with which an initiator can log
// in.
func ParseInitiatorName(s string) (string, error) {
	name := strings.ToLower(s)
	sort, _, _ := strings.Cut(name, ".")
	switch {
	case badISCSIName(name) == nil:
		return name, nil
	case len(name) <= ISCSINameMax && slices.Contains([]string{"iqn", "eui", "naa"}, sort) && strings.IndexFunc(name, notInName) < 0:
		return name, nil
	}
	return ParseISCSIName(s)
}

// ParseKnownName is like [ParseISCSIName], but also accepts nonstandard names, so that you can
// migrate a target from another server without renaming it.
func ParseKnownName(s string) (string, error) {
	name := strings.ToLower(s)
	if len(name) <= ISCSINameMax && strings.ContainsFunc(name, unicode.IsLetter) && !strings.ContainsFunc(name, func(r rune) bool { return !iscsiRune(r) }) {
		return name, nil
	}
	return ParseISCSIName(s)
}

func notInName(r rune) bool {
	return !strconv.IsGraphic(r) || unicode.IsSpace(r) || r == ',' || r == '"'
}

func badISCSIName(name string) error {
	if len(name) > ISCSINameMax {
		return fmt.Errorf("the name has %d bytes, but the limit is %d", len(name), ISCSINameMax)
	}
	if i := strings.IndexFunc(name, func(r rune) bool { return !iscsiRune(r) }); i >= 0 {
		return fmt.Errorf("the character %q is not allowed; use only letters, digits, dots, hyphens, colons and underscores", []rune(name[i:])[0])
	}
	sort, rest, _ := strings.Cut(name, ".")
	switch sort {
	case "iqn":
		return badIQN(rest)
	case "eui":
		return badHex(rest, "eui.", 16)
	case "naa":
		return badHex(rest, "naa.", 16, 32)
	}
	return errors.New("the name must start with iqn., eui. or naa., for example " + iqnExample)
}

func iscsiRune(r rune) bool {
	return r >= 'a' && r <= 'z' || r >= '0' && r <= '9' || r == '.' || r == '-' || r == ':' || r == '_'
}

// badIQN validates the text after "iqn." (RFC 7143 §4.2.7.4).
func badIQN(s string) error {
	const dateLen = len("2026-01")
	date := s[:min(dateLen, len(s))]
	if len(date) < dateLen || date[4] != '-' || !digits(date[:4]) || !digits(date[5:]) || len(s) > dateLen && s[dateLen] != '.' {
		return fmt.Errorf("iqn. must be followed by a date in the form YYYY-MM, for example %s; found %q",
			iqnExample, strings.TrimRight(date, ".:"))
	}
	if m := date[5:]; m < "01" || m > "12" {
		return fmt.Errorf("%s is not a valid month; iqn. must be followed by a date in the form YYYY-MM, for example %s", m, iqnExample)
	}
	domain, _, _ := strings.Cut(strings.TrimPrefix(s[dateLen:], "."), ":")
	if domain == "" {
		return errors.New("the date must be followed by a reversed domain name, for example " + iqnExample)
	}
	for label := range strings.SplitSeq(domain, ".") {
		if label == "" || label[0] == '-' || label[len(label)-1] == '-' {
			return fmt.Errorf("%q is not a valid reversed domain name; an example of a valid name is %s", domain, iqnExample)
		}
	}
	return nil
}

func badHex(s, sort string, sizes ...int) error {
	ok := strings.Trim(s, "0123456789abcdef") == ""
	for _, n := range sizes {
		if ok && len(s) == n {
			return nil
		}
	}
	want := strings.Trim(strings.ReplaceAll(fmt.Sprint(sizes), " ", " or "), "[]")
	return fmt.Errorf("%s must be followed by %s hexadecimal digits", sort, want)
}

func digits(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }
