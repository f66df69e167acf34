package cli

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/tgtadm"
)

func TestNoSecretIsInALoggedCommand(t *testing.T) {
	for line, want := range map[string]string{
		"--cluster c.toml volume delete --force it's": `ashlar volume delete 'it'\''s' --force`,
		"target set 1 --offline=false":                "ashlar target set 1 --offline=false",
		"install --join=SECRET --name n":              "ashlar install --join *** --name n",
		"lock run job -- mysql -pSECRET":              "ashlar lock run job -- ***",
		"smb user add a --password-file f":            "ashlar smb user add a --password-file f",
		"why https://u:SECRET@example.com/SECRET":     "ashlar why https://***",
	} {
		c, rest, err := newRootCmd(newGlobal(stdio{})).Find(strings.Fields(line))
		if err == nil {
			err = c.ParseFlags(rest)
		}
		if got := loggedCommand(c, c.Flags().Args()); err != nil || got != want {
			t.Errorf("%s: %s, %v", line, got, err)
		}
	}
	for _, line := range []string{"-O --password SECRET", "-O --pas=SECRET", "-OpSECRET", "-Op SECRET SECRET"} {
		if got := commandText(tgtadm.WithoutPassword(strings.Fields(line), withheld)); got != "--outgoing --password ***" {
			t.Errorf("tgtadm %s: %s", line, got)
		}
	}
}

func TestAShellReadsALoggedCommandAsItWas(t *testing.T) {
	words := []string{"it's", "", "a b", "$(id)", "a\n7'\\\x1b[31m\u202e\xff"}
	text := commandText(words)
	got, err := exec.Command("bash", "-c", `printf '%s\0' `+text).Output()
	if err != nil || string(got) != strings.Join(words, "\x00")+"\x00" || ashlar.Printable(text) != text {
		t.Errorf("%q is read as %q: %v", text, got, err)
	}
}

func TestSinceAsPeopleWriteIt(t *testing.T) {
	now := time.Date(2026, 12, 25, 0, 0, 0, 0, time.FixedZone("", 3600))
	for _, text := range []string{"1d", "23h60m", "2026-12-24", "2026-12-24 00:00", "2026-12-23T23:00:00Z"} {
		if got, err := parseSince(text, now); err != nil || now.Sub(got) != 24*time.Hour {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"5", "-1h", "6M"} {
		if got, err := parseSince(text, now); err == nil {
			t.Errorf("%s: %v", text, got)
		}
	}
}
