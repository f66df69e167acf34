package command

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestASecretIsReadAsItsAuthorSeesIt(t *testing.T) {
	for text, want := range map[string]string{
		"a b ":                                 "a b ",
		"abc\n\n":                              "abc",
		"\ufeffabc\r\n":                        "abc",
		"\xff\xfea\x00b\x00c\x00\r\x00\n\x00":  "abc",
		"\xfe\xff\x00a\x00b\x00c\x00\r\x00\n":  "abc",
		"a\x00b\x00c\x00\r\x00\n\x00":          "! UTF-16",
		"p\xe4ss\n":                            "p\xe4ss",
		"\ufeffp\xe4ss\n":                      "p\xe4ss",
		"\xff\xfea\x00\x00\xd8b\x00":           "! damaged by a conversion",
		"abc\ndef\n":                           "! more than one line",
		strings.Repeat("x", secretLineMax+100): "! longer than",
	} {
		file := filepath.Join(t.TempDir(), "secret")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		inv := new(Invocation)
		inv.In, inv.Err = strings.NewReader(text), io.Discard
		for _, from := range []string{file, ""} {
			if from == "" && text == "abc\ndef\n" {
				want = "abc" // standard input supplies one line for each prompt
			}
			got, err := terminalEnv{inv: inv}.ReadSecret(from, "ASHLAR_TEST_UNSET", "secret")
			if cause, bad := strings.CutPrefix(want, "! "); bad && (err == nil || !strings.Contains(err.Error(), cause)) || !bad && (err != nil || string(got) != want) {
				t.Errorf("%.20q from %q is %.20q (%v), want %q", text, from, got, err, want)
			}
		}
	}
}
