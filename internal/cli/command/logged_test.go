package command

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
)

func TestAShellReadsALoggedCommandAsItWas(t *testing.T) {
	words := []string{"it's", "", "a b", "$(id)", "a\n7'\\\x1b[31m\u202e\xff"}
	text := CommandText(words)
	got, err := exec.Command("bash", "-c", `printf '%s\0' `+text).Output()
	if err != nil || string(got) != strings.Join(words, "\x00")+"\x00" || ashlar.Printable(text) != text {
		t.Errorf("%q is read as %q: %v", text, got, err)
	}
}
