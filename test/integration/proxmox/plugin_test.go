//go:build integration

package proxmox

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m.Run)) }

func TestThePluginServesTheTasksOfProxmox(t *testing.T) {
	harness.Require(t, "perl", "nbdcopy", "qemu-io", "qemu-img", "qemu-system-x86_64")
	cluster := harness.StartFixture(t)
	cluster.Ashlar("pool", "create", "vms", "--replicas", "3")
	cluster.Ashlar("key", "create", "proxmox", "--provision", "--images", "vms", "--output", filepath.Join(cluster.Dir, storage+".toml"))
	cluster.AwaitRedundancy()
	for _, task := range []struct {
		name string
		run  func(a, b *host)
	}{
		{"add the storage", addStorage},
		{"create and list disks", createDisks},
		{"delete a disk and reuse its name", reuseName},
		{"snapshots", snapshots},
		{"templates and clones", templates},
		{"resize", resize},
		{"resize a disk of another owner", resizeForeignDisk},
		{"old machine version", oldMachine},
		{"cloud-init", cloudInit},
		{"temporary disks", temporaryDisks},
		{"unplug a read-only disk after an upgrade", unplugIdleDisk},
		{"offline migration", offlineMigration},
		{"move a disk of a running guest", moveDisk},
		{"migration", migration},
		{"failover", failover},
		{"guests start before the cluster", startBeforeCluster},
		{"the cluster is down", clusterDown},
	} {
		t.Run(task.name, func(t *testing.T) { task.run(newHost(t, cluster), newHost(t, cluster)) })
	}
}

func addStorage(a, b *host) {
	for version, want := range map[int]string{10: "[10]", 15: "[15]", 16: "[15]"} {
		b.api = version
		b.returns(want, "api")
	}
	a.refuses("other.toml", "on_add_hook", "other", config)
	a.refuses("cannot find pool 'typo'", "on_add_hook", storage, object{"pool": "typo"})
	a.refuses("default", "on_add_hook", storage, object{"pool": "default"})
	a.returns("[null]", "on_add_hook", storage, config)
	a.call("activate_storage", storage, config, object{})
	a.returns("[[]]", "list_images", storage, config)
	a.Eventually("the empty pool has free space", func() bool { return a.call("status", storage, config, object{})[1] != 0.0 })
}

func createDisks(a, _ *host) {
	for _, foreign := range []string{"mail", "vm-1000-disk-0", "vm-100-disk-7.incoming"} {
		a.Ashlar("image", "create", "vms/"+foreign, "--size", "1MiB")
	}
	a.returns(`["vm-100-disk-0"]`, "alloc_image", storage, config, 100, "raw", nil, 527.5)
	const listed = `[[{"format":"raw","size":540672,"vmid":"100","volid":"ashlar:vm-100-disk-0"}]]`
	a.returns(listed, "list_images", storage, config, 100)
	a.returns(`["vm-100-disk-1"]`, "alloc_image", storage, config, 100, "raw", nil, 32<<20)
	a.returns(listed, "list_images", storage, config, nil, []string{"ashlar:vm-100-disk-0"})
	a.returns(`[34359738368,"raw",0,null]`, "volume_size_info", config, storage, "vm-100-disk-1", nil)

	a.refuses("exists", "alloc_image", storage, config, 100, "raw", "vm-100-disk-0", 1024)
	a.refuses("use the format raw", "alloc_image", storage, config, 100, "qcow2", nil, 1024)
	a.refuses("vm-100-NAME", "alloc_image", storage, config, 100, "raw", "vm-101-disk-0", 1024)
	for _, name := range []string{"mail", "vm-100-disk-0@s", "vm-100-a/mail", "vm-100-disk-0\n"} {
		a.refuses("as a disk name", "free_image", storage, config, name)
	}
	a.refuses("qm disk move 100 tpmstate0", "map_volume", storage, config, "vm-100-disk-0", nil)

	// This is the longest name of a guest's saved memory.
	state := "vm-999999999-state-" + strings.Repeat("s", 40)
	a.call("alloc_image", storage, config, 999999999, "raw", state, 1024)
	a.io(state, "write 0 1000")
}

func reuseName(a, b *host) {
	disk := a.newDisk(110)
	b.io(disk, "write -P 1 0 4k")
	g := a.start(110, disk)
	a.refuses("qemu", "free_image", storage, config, disk)
	g.io("write -P 2 0 4k")
	a.call("volume_snapshot", config, storage, disk, "s1")
	a.deactivate(disk)
	g.io("read -P 2 0 4k")
	g.Stop(syscall.SIGTERM)
	for range 2 {
		a.returns("[null]", "free_image", storage, config, disk, 0, "raw")
	}
	a.checkNoAttachments()
	a.deactivate(disk)

	// Host b has never deactivated the deleted disk.
	a.newDisk(110)
	b.io(disk, "read -P 0 0 4k")
}

func snapshots(a, b *host) {
	disk := a.newDisk(120)
	b.activate(disk, nil)
	g := a.start(120, disk)
	for n := 1; n <= 2; n++ {
		g.io(fmt.Sprintf("write -P %d 0 1M", n))
		a.call("volume_snapshot", config, storage, disk, fmt.Sprint("s", n))
	}
	a.refuses("no snapshot 's3'", "volume_rollback_is_possible", config, storage, disk, "s3", nil)
	a.returns("[1]", "volume_rollback_is_possible", config, storage, disk, "s1", nil)
	a.activate(disk, nil) // as a backup does
	g.io("write -P 3 0 1M")

	fullClone := a.newDisk(121)
	a.must("qemu-img", "convert", "-n", "-f", "raw", "-O", "raw", a.activate(disk, "s1"), a.activate(fullClone, nil))
	b.io(fullClone, "read -P 1 0 1M")
	a.returns(`["vm-121-disk-1"]`, "clone_image", config, storage, disk, 121, "s2")
	b.io("vm-121-disk-1", "read -P 2 0 1M")

	g.Stop(syscall.SIGKILL)
	for n := 1; n <= 2; n++ {
		a.call("volume_snapshot_rollback", config, storage, disk, fmt.Sprint("s", n))
		b.io(disk, fmt.Sprintf("read -P %d 0 1M", n))
		a.io(disk, "write -P 4 0 1M")
	}
	for range 2 {
		a.call("volume_snapshot_delete", config, storage, disk, "s1", 0)
	}
	a.refuses("no snapshot 's1'", "volume_rollback_is_possible", config, storage, disk, "s1", nil)
	a.deactivate(disk)
	a.deactivate(fullClone)
	a.checkNoAttachments()
}

func templates(a, b *host) {
	const template = "base-130-disk-0"
	disk := a.newDisk(130)
	a.io(disk, "write -P 1 0 1M")
	b.activate(disk, nil)
	a.returns("[0]", "volume_has_feature", config, "clone", storage, disk, nil, 0)
	a.returns("[1]", "volume_has_feature", config, "template", storage, disk)
	a.returns(`["base-130-disk-0"]`, "create_base", storage, config, disk)
	a.checkNoAttachments()
	a.returns("[1]", "volume_has_feature", config, "clone", storage, template, nil, 0)
	a.returns("[0]", "volume_has_feature", config, "replicate", storage, template)

	backup := a.start(130, template, "-S")
	a.returns(`["vm-131-disk-0"]`, "clone_image", config, storage, template, 131, nil)
	b.io("vm-131-disk-0", "write -P 2 0 4k")
	a.returns(`["vm-132-disk-0"]`, "clone_image", config, storage, template, 132, nil)
	backup.io("read -P 1 0 1M")
	backup.Stop(syscall.SIGTERM)
	// Clones of one snapshot add no layers to the template, which would limit their number.
	var first, second struct{ Parent string }
	a.JSON(&first, "image", "info", "vms/vm-131-disk-0")
	a.JSON(&second, "image", "info", "vms/vm-132-disk-0")
	if !strings.Contains(first.Parent, template+"@clones.") || first != second {
		a.T.Errorf("the clones have the parents %v and %v", first, second)
	}
	a.io(template, "write -P 3 1M 4k")
	a.returns(`["vm-133-disk-0"]`, "clone_image", config, storage, template, 133, nil)
	b.io("vm-133-disk-0", "read -P 3 1M 4k")

	a.call("free_image", storage, config, template, 1, "raw")
	a.refuses("exists", "rename_volume", config, storage, "vm-132-disk-0", 131, "vm-131-disk-0")
	a.returns(`["ashlar:vm-131-disk-1"]`, "rename_volume", config, storage, "vm-132-disk-0", 131, nil)
	a.io("vm-131-disk-0", "read -P 2 0 4k")
	a.io("vm-131-disk-1", "read -P 1 0 1M")
	a.call("volume_resize", config, storage, "vm-131-disk-1", 32<<30, nil) // while its template is in the trash
}

func resize(a, b *host) {
	disk := a.newDisk(140)
	a.io(disk, "write -P 1 0 4k")
	b.activate(disk, nil)
	a.call("volume_resize", config, storage, disk, 2*diskSize, nil)
	g := a.start(140, disk)
	g.io("write -P 2 15M 1M")
	a.call("volume_resize", config, storage, disk, 3*diskSize, g.PID, nil)
	g.qmp("block_resize", object{"node-name": "drive", "size": 3 * diskSize})
	g.io("write -P 3 23M 1M")
	a.refuses("would be lost", "volume_resize", config, storage, disk, diskSize, g.PID)
	a.refuses("read-only", "volume_resize", config, storage, disk, 4*diskSize, nil, "s1")
	g.io("read -P 2 15M 1M")
	b.io(disk, "read -P 3 23M 1M")
}

// Kubernetes names its volumes after a VM that does not exist.
func resizeForeignDisk(a, _ *host) {
	disk := a.newDisk(9999)
	g := a.start(145, disk)
	a.call("volume_resize", config, storage, disk, 2*diskSize, g.PID, nil)
	g.qmp("block_resize", object{"node-name": "drive", "size": 2 * diskSize})
	g.io("write -P 3 15M 1M")
}

func oldMachine(a, _ *host) {
	disk := a.newDisk(150)
	g := a.startQEMU(150, "-drive", "file="+a.activate(disk, nil)+",if=none,id=drive,format=raw,cache=none,aio=native")
	g.io("write -P 1 0 4k")
	a.refuses("shut the VM down", "volume_resize", config, storage, disk, 2*diskSize, g.PID)
	a.returns(`[8388608,"raw",0,null]`, "volume_size_info", config, storage, disk)
	a.call("volume_snapshot", config, storage, disk, "s1")
	a.activate(disk, nil)
	g.io("write -P 2 0 4k")
}

// Proxmox VE creates a cloud-init disk if it has no size, and rewrites it under a running guest.
func cloudInit(a, _ *host) {
	const disk = "vm-160-cloudinit"
	a.call("path", config, disk, storage, nil)
	a.refuses("cannot find disk", "volume_size_info", config, storage, disk, nil)
	a.call("alloc_image", storage, config, 160, "raw", disk, 4096)
	a.io(disk, "write -P 1 0 4k")
	g := a.start(160, disk)
	g.io("read -P 1 0 4k")
	a.io(disk, "write -P 2 0 4k")
	g.io("read -P 2 0 4k")
}

// Each backup with fleecing adds a disk of the same name to the running guest, and then deletes it.
func temporaryDisks(a, _ *host) {
	const disk = "vm-165-fleece-0"
	g := a.start(165, a.newDisk(165))
	for range 2 {
		a.call("alloc_image", storage, config, 165, "raw", disk, 1024)
		g.qmp("blockdev-add", a.fileNode("fleece", disk))
		g.qmp("human-monitor-command", object{"command-line": `qemu-io fleece "write -P 1 0 4k"`})
		g.qmp("blockdev-del", object{"node-name": "fleece"})
		a.io(disk, "read -P 1 0 4k")
		a.call("free_image", storage, config, disk)
	}
}

// QEMU closes an idle read-only disk without connecting to the restarted server.
func unplugIdleDisk(a, _ *host) {
	g, kept, unplugged := a.start(166, a.newDisk(166)), a.newDisk(166), a.newDisk(166)
	add := func(name, disk string) {
		node := a.fileNode(name, disk)
		node["read-only"] = true
		g.qmp("blockdev-add", node)
	}
	add("kept", kept)
	add("unplugged", unplugged)
	a.must(a.Binary, "image", "reattach") // in the order of the names, so the wait below also covers the kept disk
	g.qmp("blockdev-del", object{"node-name": "unplugged"})
	harness.EventuallySucceeds(a.T, "the unplugged disk is deleted", func() error {
		_, err := a.try("free_image", storage, config, unplugged)
		return err
	})
	a.refuses("qemu", "free_image", storage, config, kept)
	add("unplugged", a.newDisk(166)) // another image with the same socket
}

func offlineMigration(a, b *host) {
	const disk = "vm-167-disk-0"
	stream := binary.LittleEndian.AppendUint64(nil, diskSize+1024)
	stream = append(append(stream, make([]byte, diskSize)...), bytes.Repeat([]byte{7}, 1024)...)
	in, out := filepath.Join(a.dir, "in"), filepath.Join(a.dir, "out")
	for _, method := range []string{"volume_import_formats", "volume_export_formats"} {
		a.returns(`["raw+size"]`, method, config, storage, disk, nil, nil, 0)
		a.returns(`[]`, method, config, storage, disk, nil, nil, 1)
	}
	receive := func(mayRename int) []any {
		return []any{config, storage, "<" + in, disk, "raw+size", nil, nil, 0, mayRename}
	}
	a.Check(os.WriteFile(in, stream[:len(stream)-512], 0o600))
	a.refuses("ends after", "volume_import", receive(1)...)
	a.Check(os.WriteFile(in, stream, 0o600))
	a.returns(`["ashlar:vm-167-disk-0"]`, "volume_import", receive(0)...)
	a.refuses("already exists", "volume_import", receive(0)...)
	a.returns(`["ashlar:vm-167-disk-1"]`, "volume_import", receive(1)...)
	b.io("vm-167-disk-1", "read -P 7 8M 1k")

	exports := func(snapshot any) {
		a.call("volume_export", config, storage, ">"+out, disk, "raw+size", snapshot, nil, 0)
		if got, err := os.ReadFile(out); err != nil || !bytes.Equal(got, stream) {
			a.T.Errorf("wrong data: the export of snapshot %v has %d bytes that differ from the import: %v", snapshot, len(got), err)
		}
	}
	exports(nil)
	a.call("volume_snapshot", config, storage, disk, "s1")
	a.call("volume_resize", config, storage, disk, 2*diskSize, nil)
	exports("s1")
	a.checkNoAttachments()
}

func moveDisk(a, b *host) {
	file, disk := filepath.Join(a.dir, "disk.qcow2"), a.newDisk(170)
	a.must("qemu-img", "create", "-f", "qcow2", file, fmt.Sprint(diskSize))
	g := a.startQEMU(170, "-drive", "if=none,id=drive,file="+file)
	g.io("write -P 1 0 1M")
	g.qmp("drive-mirror", object{"device": "drive", "target": a.activate(disk, nil), "format": "raw", "mode": "existing", "sync": "full"})
	g.await("query-jobs", "ready")
	g.qmp("block-job-complete", object{"device": "drive"})
	a.Eventually("the mirror job ends", func() bool { return g.qmp("query-jobs", object{}) == "[]" })
	g.io("write -P 1 1M 1M")
	b.io(disk, "read -P 1 0 2M")
}

// The guest also has an EFI disk, which QEMU rewrites when the destination resumes.
func migration(a, b *host) {
	const efi = "vm-180-efi"
	disk := a.newDisk(180)
	a.call("alloc_image", storage, config, 180, "raw", efi, 528)
	a.io(efi, "write -P 9 0 528k")
	start := func(h *host, flags ...string) *guest {
		return h.start(180, disk, append(append(h.blockdev("efi", efi), "-machine", "pflash1=efi"), flags...)...)
	}
	stop := func(g *guest) {
		a.Check(g.Signal(syscall.SIGTERM)) // Proxmox VE does not always wait for the exit.
		g.host.deactivate(disk)
		g.host.deactivate(efi)
		<-g.Done
		g.host.checkNoAttachments()
	}
	g := start(a)
	g.io("write -P 1 0 1M")

	// A migration can still be cancelled after the whole state has arrived.
	cancelled := start(b, "-S", "-incoming", "defer")
	g.migrate(cancelled)
	g.qmp("cont", object{})
	stop(cancelled)

	for n, to := range []*host{b, a} {
		next := start(to, "-S", "-incoming", "defer")
		g.io(fmt.Sprintf("write -P 1 %dM 1M", 2*n+1))
		g.migrate(next)
		next.qmp("cont", object{})
		if log := harness.Tail(next.Log); strings.Contains(log, "PFLASH") {
			a.T.Fatal(log)
		}
		next.io(fmt.Sprintf("write -P 1 %dM 1M", 2*n+2))
		stop(g)
		g = next
	}
	g.io("read -P 1 0 5M")
	b.io(efi, "read -P 9 0 528k")
}

// The HA manager starts a guest on another host without deactivating its disks on the first.
func failover(a, b *host) {
	disk := a.newDisk(190)
	old := a.start(190, disk)
	old.io("write -P 1 0 4k")
	second := b.start(190, disk)
	if second.tryIO("write -P 2 0 4k") == nil {
		a.T.Fatal("wrong data: a second start has taken the disk of a running guest")
	}
	second.Stop(syscall.SIGKILL)
	old.io("write -P 1 0 4k")

	server := a.attachments()[0].PID
	a.Check(syscall.Kill(server, syscall.SIGSTOP)) // the first host hangs
	defer syscall.Kill(server, syscall.SIGCONT)
	g := b.start(190, disk)
	g.io("write -P 2 0 4k")
	a.Check(syscall.Kill(server, syscall.SIGCONT))
	a.activate(disk, nil)
	if old.tryIO("write -P 3 0 4k") == nil {
		a.T.Fatal("wrong data: the old guest can still write")
	}
	g.io("read -P 2 0 4k")
}

// After a power cut, Proxmox VE starts each guest once. It asks for the size of a cloud-init disk first.
func startBeforeCluster(a, _ *host) {
	disk, nodes := a.newDisk(195), []string{"n1", "n2", "n3"}
	for _, n := range nodes {
		a.Dev("kill", n)
	}
	results := make(chan error, 2)
	for method, args := range map[string][]any{"activate_volume": {storage, config, disk}, "volume_size_info": {config, storage, disk}} {
		go func() {
			_, err := a.try(method, args...)
			results <- err
		}()
	}
	harness.Elapse(a.Ctx, 35*time.Second) // longer than one attempt of a command
	for _, n := range nodes {
		a.Dev("start", n)
	}
	a.Check(errors.Join(<-results, <-results))
	a.io(disk, "write -P 1 0 4k")
}

func clusterDown(a, _ *host) {
	disk := a.newDisk(200)
	a.activate(disk, nil)
	a.Stop()
	a.refuses("`ashlar pool list` failed", "status", storage, config, object{})
	a.deactivate(disk)
	a.checkNoAttachments()
}
