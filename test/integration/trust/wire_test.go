//go:build integration

package trust

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
)

func TestTheWireShowsNoNamesAndContentsOnlyIfEncryptionIsOff(t *testing.T) {
	const size = 1 << 20 // of a file; every name has "private" in it
	if !harness.IsolateTest(t) {
		return
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	network, err := harness.StartCapture()
	check(err)
	defer network.Close()
	a, b, c := newMachine(t, "private-a"), newMachine(t, "private-b"), newMachine(t, "private-c")
	a.sh(a.install("--masters private-a=" + a.addr + ",private-b=" + b.addr + ",private-c=" + c.addr))
	a.start()
	never := []string{"private", a.sh("cat etc/secret")}
	for _, m := range []*machine{b, c} {
		token := a.sh("ashlar node token")
		never = append(never, token)
		m.sh(m.install("--join " + token))
		m.start()
	}
	for _, m := range []*machine{a, b, c} {
		m.serves()
	}
	a.sh("ashlar status --wait --timeout 1m; ashlar volume create private-volume")
	usual, careful := a.keyFor("private-usual", "--all-volumes"), a.keyFor("private-careful", "--all-volumes --encrypt")

	// look runs a command that moves a file, and looks at all that was sent since the last.
	look := func(m *machine, line, content string, readable bool) {
		t.Helper()
		check(os.WriteFile(m.dir+"/file", []byte(strings.Repeat(content, size/len(content)+1)), 0o600))
		m.sh(line)
		packets, err := network.Packets()
		check(err)
		seen := slices.Concat(packets...)
		for _, word := range never {
			if i := bytes.Index(seen, []byte(word)); i >= 0 {
				t.Errorf("on the wire: %q", seen[max(i-80, 0):i+len(word)])
			}
		}
		if found := bytes.Contains(seen, []byte(content)); found != readable || len(seen) < size {
			t.Errorf("%s: %s: in %d bytes, %q is found: %v", m.name, line, len(seen), content, found)
		}
	}
	const (
		write = "ashlar fs cp file private-volume:/private-file"
		read  = "ashlar fs cat private-volume:/private-file | cmp - file"
	)
	look(usual, write, "a sealed letter", false)
	look(usual, read, "a sealed letter", false)

	known := map[*machine]string{}
	for _, m := range []*machine{a, b, c} {
		known[m] = m.sh("cksum <data/trust")
	}
	a.sh("ashlar trust encrypt off --force")
	for m, sum := range known {
		m.until(`test "$(cksum <data/trust)" != "` + sum + `"`)
	}
	look(usual, write, "a postcard", true)
	look(usual, read, "a postcard", true)
	look(careful, read, "a postcard", false)
}
