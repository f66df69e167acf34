//go:build integration

package smb

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/test/integration/address"
)

var sambaFlag = flag.String("samba", "", "use the Samba of `debian13` or of its `backports` instead of this machine's")

// sambaRoot returns the directory in which scripts/samba.sh has installed a Samba, or "" for this machine's.
func sambaRoot(t *testing.T, name string) string {
	t.Helper()
	if name == "" {
		return ""
	}
	script := exec.CommandContext(t.Context(), "../../../scripts/samba.sh", strings.TrimPrefix(name, "debian13"))
	script.Stderr = os.Stderr
	out, err := script.Output()
	if err != nil {
		t.Fatalf("scripts/samba.sh: %v", err)
	}
	return strings.TrimSpace(string(out))
}

// useSamba gives the commands that start on a machine from now on the /usr of a sambaRoot.
func useSamba(root string) func(address.Machine) error {
	return func(m address.Machine) error {
		if root == "" {
			return nil
		}
		if err := os.RemoveAll(m.Own("/usr")); err != nil {
			return err
		}
		return os.Symlink(filepath.Join(root, "usr"), m.Own("/usr"))
	}
}
