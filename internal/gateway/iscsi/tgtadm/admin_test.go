package tgtadm

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// admin runs one command line of tgt-admin with a configuration.
func (f *fake) admin(t *testing.T, conf string, args ...string) (shown string, code int) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "targets.conf")
	if err := os.WriteFile(file, []byte(conf), 0o600); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	code = RunAdmin(t.Context(), append([]string{"--conf", file}, args...), Stdio{Out: &out, Err: &out}, func(context.Context) (Cluster, error) { return f, nil })
	return out.String(), code
}

// One target is updated by its name, or by the number that the cluster has given it.
func TestOneTargetIsUpdated(t *testing.T) {
	const a, b = "<target iqn.2026-01.x:a>\nsessions-max %d\n</target>\n", "<target iqn.2026-01.x:b>\nsessions-max %d\n</target>\n"
	f := newFake(t)
	if shown, code := f.admin(t, fmt.Sprintf(a+b, 1, 1), "--execute"); code != 0 {
		t.Fatal(shown)
	}
	for _, c := range []struct {
		what, says string
		code       int
		a, b       uint32
	}{
		{"tid=2", "", 0, 1, 2},
		{"IQN.2026-01.x:a", "", 0, 2, 2},
		{"tid=9", "There is no target with tid 9", 1, 2, 2},
		{"iqn.2026-01.x:c", "does not define the target iqn.2026-01.x:c", 1, 2, 2},
	} {
		shown, code := f.admin(t, fmt.Sprintf(a+b, 2, 2), "--update", c.what)
		if code != c.code || !strings.Contains(shown, c.says) {
			t.Errorf("--update %s: %d %s", c.what, code, shown)
		}
		all, err := f.Read(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if is := [2]uint32{all.ByID(1).SessionsMax, all.ByID(2).SessionsMax}; is != [2]uint32{c.a, c.b} {
			t.Errorf("--update %s: sessions %v, want %d %d", c.what, is, c.a, c.b)
		}
	}
	if shown, code := f.admin(t, fmt.Sprintf(a+b, 2, 2), "--pretend", "--update", "tid=1"); code != 0 || !strings.Contains(shown, "iqn.2026-01.x:a") || strings.Contains(shown, "iqn.2026-01.x:b") {
		t.Errorf("--pretend: %d %s", code, shown)
	}
}

// What would be done does the same when it is done by hand.
func TestPretendedCommandsDoWhatIsPretended(t *testing.T) {
	const conf = `<target iqn.2026-01.x:a>
	RedirectAddress 10.0.0.9
	MaxConnections 4
	<backing-store default/sp>
		lun 3
		vendor_id ACME
		naa 500000000000000a
		readonly 1
		write-cache off
		lbppbe 3
		mode_page 0x1c:0:10:8:0:0:0:0:0:0:0:0:0
	</backing-store>
	<backing-store NONE:4>
		bsoflags sync:direct
		block-size 4096
	</backing-store>
	initiator-name iqn.2026-01.x:me
</target>`
	f, g := newFake(t), newFake(t)
	if shown, code := f.admin(t, conf, "--execute"); code != 0 {
		t.Fatal(shown)
	}
	lines, code := g.admin(t, conf, "--execute", "--pretend")
	if code != 0 {
		t.Fatal(lines)
	}
	for line := range strings.Lines(lines) {
		if shown, why := g.tgt(t, line); shown != "[exit 0]\n" {
			t.Errorf("$ %s%s%s", line, shown, why)
		}
	}
	want, _ := f.admin(t, "", "--dump")
	if got, _ := g.admin(t, "", "--dump"); got != want {
		t.Errorf("by hand:\n%s\nby itself:\n%s", got, want)
	}
}

// What a file holds does nothing to the terminal of who is told of it.
func TestComplaintsAreText(t *testing.T) {
	f := newFake(t)
	const red = "\x1b[31m"
	for conf, code := range map[string]int{
		"<target iqn.2026-01.x:a>\n" + red + "colour red\n</target>\n":     0,
		"<target iqn.2026-01.x:b>\n</" + red + ">\n":                       1,
		"<target iqn.2026-01.x:d>\nbacking-store p/" + red + "\n</target>": 1,
		"include " + red + ".conf\n":                                       1,
	} {
		if shown, got := f.admin(t, conf, "--execute"); got != code || strings.Contains(shown, red) || !strings.Contains(shown, `\x1b[31m`) {
			t.Errorf("%q: %d %q", conf, got, shown)
		}
	}
}
