package client_test

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/test/harness"
)

func startCluster(t *testing.T) *harness.Fixture {
	f := harness.NewFixture(t)
	if f.Binary == "" {
		f.Binary = filepath.Join(f.Dir, "ashlar")
		f.Check(harness.Build(f.Ctx, "cmd/ashlar", f.Binary))
	}
	f.Up()
	return f
}

// The examples need a cluster, so they have no output for go test to check. This test runs them.
func TestExamplesRunOnACluster(t *testing.T) {
	f := startCluster(t)
	t.Setenv("ASHLAR_CLUSTER", f.ClientFile())

	ExampleDial()
	ExampleVolume()
	ExampleVolume_walkDir()
	ExampleFile_Sync()
	ExampleVolume_WithContext()
	ExampleImage()
	ExampleClient_Lock()

	c, err := client.Dial(f.Ctx, "")
	f.Check(err)
	defer c.Close(f.Ctx)
	v, err := c.Volume(f.Ctx, "main")
	f.Check(err)
	if data, err := v.ReadFile("reports/2026/q1.txt"); string(data) != "all is well" {
		t.Errorf("the file has %q, %v", data, err)
	}
	if data, err := v.ReadFile("orders.log"); string(data) != "order 1 paid\n" {
		t.Errorf("the synced file has %q, %v", data, err)
	}
	snapshot, err := c.OpenImage(f.Ctx, "disk1@installed", client.OpenImage{ReadOnly: true})
	f.Check(err)
	data := make([]byte, 6)
	if _, err := snapshot.IO(f.Ctx).ReadAt(data, 509); string(data) != "\x00boot\x00" {
		t.Errorf("the snapshot has %q, %v", data, err)
	}
	if _, err := snapshot.IO(f.Ctx).WriteAt(data, 509); !errors.Is(err, ashlar.ReadOnly) {
		t.Errorf("write to a snapshot: %v", err)
	}
	if locks, err := c.Locks(f.Ctx); len(locks) != 0 || err != nil {
		t.Errorf("locks after the examples: %v, %v", locks, err)
	}
}
