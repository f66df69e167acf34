package tgtadm

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
)

func TestARestrictionInTargetsConfIsNeverDropped(t *testing.T) {
	in := func(lines string) string { return "<target iqn.2026-01.x:a>\n" + lines + "\n</target>\n" }
	for text, want := range map[string]string{
		in(`initiator-address " "`): "initiator-address has a missing value",
		in(`initiator-name ,`):      "initiator-name has a missing value",
		in("<backing-store default/sp>\ninitiator-address ' '\n</backing-store>"): "initiator-address has a missing value",
		in("initiator-adress 10.0.0.1"):                                           "did you mean initiator-address?",
		"incominguser joe secretsecret\n" + in(""):                                "unknown option incominguser outside",
		"iSNS On\niSNSAccessControl On\n" + in(""):                                "iSNSAccessControl restricts access",
		"<target iqn.2026-01.x:b>\ninclude acl\n</target>\n" + in("include acl"):  "c:4: <target> includes acl",
		"iSNSAccesControl On\n" + in(""):                                          "unknown option iSNSAccesControl",
	} {
		conf, err := readHost(texts{"c": text, "acl": "initiator-address 10.0.0.1"}, "c", "fast")
		if err == nil {
			err = conf.Unknown()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestMessagesAboutTargetsConfHideSecrets(t *testing.T) {
	const secret = "Kettle2026blue"
	for _, lines := range []string{
		"incominguser joe\n" + secret,
		"outgoinguser joe\n" + secret + " # rotated in May",
		"incominguser joe\n" + secret + " and more",
		"<incominguser joe " + secret,
		"initiator-address 10.0.0.1 incominguser joe " + secret,
		"initiator-name iqn.2026-01.x:b incominguser joe " + secret,
	} {
		conf, err := readConfig(texts{"c": "<target iqn.2026-01.x:a>\n" + lines + "\n</target>\n"}, "c")
		if said := fmt.Sprint(err, conf.Warnings(), conf.Unknown()); err == nil || strings.Contains(strings.ToLower(said), strings.ToLower(secret)) {
			t.Errorf("%q: %s", lines, said)
		}
	}
}

func TestTgtadmRefusesAnEmptyRestriction(t *testing.T) {
	for _, args := range [][]string{
		{"-m", "target", "-o", "bind", "-t", "1", "-I", "10.0.0.1", "-Q", ""},
		{"-m", "target", "-o", "bind", "-t", "1", "-I", "10.0.0.1\n10.0.0.2"},
		{"-m", "account", "-o", "bind", "-t", "1", "--user="},
		{"-m", "account", "-o", "new", "-u", "joe", "-p", " "},
		{"-m", "logicalunit", "-o", "update", "-t", "1", "-l", "1", "--params", ""},
	} {
		var said strings.Builder
		code := Run(t.Context(), args, Stdio{Out: io.Discard, Err: &said}, func(context.Context) (Cluster, error) { return newFake(t), nil })
		if code != einval || !strings.Contains(said.String(), "an empty value or a line break") {
			t.Errorf("%q exits with %d: %s", args, code, &said)
		}
	}
}
