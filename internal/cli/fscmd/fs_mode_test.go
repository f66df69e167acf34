package fscmd

import (
	"io/fs"
	"testing"

	"github.com/ashlarfs/ashlar/internal/cli/exit"
)

func TestModesChangeAsWithChmod(t *testing.T) {
	for _, x := range []struct {
		text string
		from fs.FileMode
		want uint32
	}{
		{"750", 0o644, 0o750}, {"02770", fs.ModeDir, 0o2770}, {"755", fs.ModeDir | fs.ModeSetgid, 0o755},
		{"g+rwX,o=", 0o644, 0o660}, {"g+rwX,o=", 0o744, 0o770}, {"a+X", fs.ModeDir | 0o600, 0o711},
		{"+x", 0o644, 0o755}, {"go-w+r", 0o622, 0o644}, {"g=u", 0o640, 0o660}, {"u=rw,go=u-w", 0o777, 0o644},
		{"g+s,+t", 0o755, 0o3755}, {"u=rw", fs.ModeSetuid | 0o755, 0o655}, {"g=rx", fs.ModeDir | fs.ModeSetgid | 0o770, 0o2750},
	} {
		change, err := ParseModeChange(x.text)
		if err != nil {
			t.Fatal(err)
		}
		if got := UnixBits(change.Apply(x.from)); got != x.want {
			t.Errorf("%s of %v: got %o, want %o", x.text, x.from, got, x.want)
		}
	}
	for _, text := range []string{"", "8", "77777", "u", "u+r,", "z+r", "u+ug", "rwx"} {
		if _, err := ParseModeChange(text); exit.Status(err) != exit.Usage {
			t.Errorf("%q: got %v", text, err)
		}
	}
}

func FuzzAModeChangeKeepsTheTypeOfAFile(f *testing.F) {
	for _, text := range []string{"2770", "g+rwX,o=", "a=u-s+t", " 0755\r\n", "=,"} {
		f.Add(text, uint32(fs.ModeDir|0o755))
	}
	f.Fuzz(func(t *testing.T, text string, mode uint32) {
		if change, err := ParseModeChange(text); err == nil && change.Apply(fs.FileMode(mode)).Type() != fs.FileMode(mode).Type() {
			t.Errorf("%q changes the type of %v", text, fs.FileMode(mode))
		}
	})
}
