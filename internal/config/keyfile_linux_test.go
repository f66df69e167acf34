package config

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/transport/vault"
)

func TestANewKeyLeavesTheRestOfTheClientFile(t *testing.T) {
	const before, after = "# key = 'comment'\r\nmasters = [\"a:1\"]\r\nkey = ", " # mine\r\nvolume = 'main'\r\n"
	for _, old := range []string{"'''\r\nold\r\n'''", `"""old"""`, strconv.Quote("old\nkey")} {
		file := filepath.Join(t.TempDir(), "client.toml")
		if err := os.WriteFile(file, []byte("\ufeff"+before+old+after), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := keyFile(file).Write([]byte("new\n")); err != nil {
			t.Fatal(err)
		}
		key, err := keyFile(file).Read()
		text, _ := os.ReadFile(file)
		if err != nil || string(key) != "new\n" || !strings.HasPrefix(string(text), before) || !strings.HasSuffix(string(text), "'''"+after) {
			t.Errorf("%q became %q: %v", old, text, err)
		}
	}
}

func TestANewSecretGoesWhereTheLinkPoints(t *testing.T) {
	t.Chdir(t.TempDir())
	first := NewSecret()
	rotated := vault.Parse(first).With(NewSecret()).Text()
	if err := errors.Join(os.WriteFile("encrypted", first, 0o600), os.Symlink("encrypted", "secret"), UpdateSecretFile("secret", rotated)); err != nil {
		t.Fatal(err)
	}
	if UpdateSecretFile("secret", vault.Parse(NewSecret()).With(NewSecret()).Text()) == nil {
		t.Error("the secrets of another cluster were accepted")
	}
	if got, err := ReadSecret("encrypted"); err != nil || !bytes.Equal(got, rotated) {
		t.Errorf("the file has %q, %v", got, err)
	}
}
