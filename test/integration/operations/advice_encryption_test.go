//go:build integration

package operations

import (
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

// This test needs no device mapper. The test of the tutorial has real devices.
func TestAdviceForEncryptionLeadsToAHealthyCluster(t *testing.T) {
	cache := t.TempDir()
	t.Setenv("XDG_CACHE_HOME", cache)
	f := harness.NewFixture(t)
	f.Up("--nodes", "1", "--replicas", "1")
	a := f.Admin()
	var status admin.Encryption
	f.JSON(&status, "encryption", "status")
	if status.Check() == nil {
		t.Skip("the temporary directory is encrypted")
	}

	var disks []struct{ Path string }
	f.JSON(&disks, "disk", "list")
	note := filepath.Join(cache, "ashlar/encrypted-mounts", url.PathEscape(disks[0].Path))
	f.Check(os.MkdirAll(filepath.Dir(note), 0o755))
	f.Check(os.WriteFile(note, nil, 0o644))
	a.Problem(wire.ProblemEncryptionLocked, "on n1 is locked.*noted in")
	f.Check(os.Remove(note))
	a.Healthy(wire.ProblemMastersCount, wire.ProblemPoolOneReplica)

	if _, err := f.Try("encryption", "require"); err == nil || !strings.Contains(err.Error(), "cannot require") {
		t.Fatalf("requiring encryption on plain storage: %v", err)
	}
	conn, err := admin.Connect(f.ClientFile())
	f.Check(err)
	defer conn.Close()
	// This is the state after a restore on other machines.
	f.Check(state.Change(f.Ctx, conn, wire.EncryptionDocument, func(s *wire.EncryptionSettings) { s.Required = true }))
	a.Follow(a.Problem(wire.ProblemEncryptionMissing, "the data directory.*\nput it on LUKS").Next)
	a.Healthy(wire.ProblemMastersCount, wire.ProblemPoolOneReplica)
}
