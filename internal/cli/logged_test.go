package cli

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/cli/command"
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
		c, rest, err := NewRoot(command.NewInvocation(command.Stdio{})).Find(strings.Fields(line))
		if err == nil {
			err = c.ParseFlags(rest)
		}
		if got := command.LoggedCommand(c, c.Flags().Args()); err != nil || got != want {
			t.Errorf("%s: %s, %v", line, got, err)
		}
	}
	for _, line := range []string{"-O --password SECRET", "-O --pas=SECRET", "-OpSECRET", "-Op SECRET SECRET"} {
		if got := command.CommandText(tgtadm.WithoutPassword(strings.Fields(line), command.Redacted)); got != "--outgoing --password ***" {
			t.Errorf("tgtadm %s: %s", line, got)
		}
	}
}
