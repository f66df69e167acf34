package install

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/node/encryption"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

func TestAJoinStoresNoKeyWithoutTheRequiredEncryption(t *testing.T) {
	dir := t.TempDir()
	if encryption.ThisMachine().CheckKeyStorage(dir, "") == nil {
		t.Skip("the temporary directory is encrypted")
	}
	f := harness.NewFixture(t)
	if f.Binary == "" {
		f.Binary = filepath.Join(f.Dir, "ashlar")
		f.Check(harness.Build(f.Ctx, "cmd/ashlar", f.Binary))
	}
	f.Up("--nodes", "1", "--replicas", "1")
	conn, err := connect(f.ClientFile())
	f.Check(err)
	defer conn.Close()
	require := func(on bool) { // without the check of the command, which needs LUKS
		f.Check(state.Change(f.Ctx, conn, wire.EncryptionDocument, func(s *wire.EncryptionSettings) { s.Required = on }))
		f.Eventually("the node has the setting", func() bool {
			s, err := encryption.StoredSettings(filepath.Join(f.Dir, "n1", "data"))
			return err == nil && s.Required == on
		})
	}
	join := func(with string) error {
		_, err := f.Try("install", "--name", "n2", "--addr", f.Node("n1").Addr, "--join", with, "--dir", dir, "--data", dir+"/data", "--disk", dir+"/disk")
		return err
	}
	token := strings.TrimSpace(f.Ashlar("node", "token"))
	require(true)
	for _, with := range []string{token, f.ClientFile()} {
		err := join(with)
		if files, _ := os.ReadDir(dir); err == nil || !strings.Contains(err.Error(), "requires encryption") || len(files) > 0 {
			t.Fatalf("the installation wrote %v, and returned %v", files, err)
		}
	}
	require(false)
	f.Check(join(token)) // the refusal has not used it up
}
