//go:build linux

package smb

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
)

func TestAGatewayChangesOnlyItsOwnAccounts(t *testing.T) {
	dir := t.TempDir()
	check(t, os.WriteFile(filepath.Join(dir, "bob.user"), []byte(`{"userName":"bob","uid":1000}`), 0o644))
	expect := func(want string, users ...admin.SMBUser) {
		t.Helper()
		_, err := syncRecords(dir, accountRecords(users, map[string]uint32{"bob": 1000}))
		check(t, err)
		if names, _ := fs.Glob(os.DirFS(dir), "*"); strings.Join(names, " ") != want {
			t.Errorf("got %s, want %s", names, want)
		}
	}
	expect("2001000000.group 2070654792.user ashlar-smb.group bob.user carol.user",
		admin.SMBUser{Name: "alice"}, admin.SMBUser{Name: "bob", CreateAccount: true}, admin.SMBUser{Name: "carol", CreateAccount: true},
		admin.SMBUser{Name: "../dave", CreateAccount: true})
	expect("bob.user")
}
