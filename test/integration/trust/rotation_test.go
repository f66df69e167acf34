//go:build integration

package trust

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/socket/sockettest"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

// load writes, syncs and reads an open file and an open image. Their grants are older than any rotation.
type load struct {
	t      *testing.T
	rounds atomic.Int64
}

func startLoad(m *machine, image string) *load {
	t := m.t
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx := context.WithoutCancel(t.Context())
	c, err := client.Dial(ctx, filepath.Join(m.dir, "etc/client.toml"))
	check(err)
	v, err := c.Volume(ctx, "main")
	check(err)
	file, err := v.WithCred(ashlar.Cred{}).Create("open-" + m.name)
	check(err)
	disk, err := c.OpenImage(ctx, image, client.OpenImage{})
	check(err)
	l := &load{t: t}
	var running sync.WaitGroup
	running.Go(func() {
		for t.Context().Err() == nil {
			want, inFile, inImage := fmt.Appendf(nil, "%4096d", l.rounds.Load()), make([]byte, 4096), make([]byte, 4096)
			_, writeErr := file.WriteAt(want, 0)
			err := errors.Join(writeErr, file.Sync(), disk.WriteAt(ctx, want, 0, false), disk.Sync(ctx), disk.ReadAt(ctx, inImage, 0))
			if _, readErr := file.ReadAt(inFile, 0); err != nil || readErr != nil || !bytes.Equal(inFile, want) || !bytes.Equal(inImage, want) {
				t.Errorf("%s: wrong data, or an error: %v", m.name, errors.Join(err, readErr))
				return
			}
			l.rounds.Add(1)
		}
	})
	t.Cleanup(func() {
		running.Wait()
		check(errors.Join(file.Close(), c.Close(ctx)))
	})
	return l
}

func (l *load) continues() {
	l.t.Helper()
	before := l.rounds.Load()
	harness.Eventually(l.t, "the load continues", func() bool { return l.t.Failed() || l.rounds.Load() > before+3 })
}

// copyOf returns a machine with a copy of another machine's configuration and data directory.
func copyOf(m *machine) *machine {
	thief := newMachine(m.t, "copy-of-"+m.name)
	thief.sh("cp -a " + m.dir + "/etc .; mkdir data; if [ -e " + m.dir + "/data ]; then cp " + m.dir + "/data/trust data; echo \"node_data = '$PWD/data'\" >>etc/client.toml; fi")
	return thief
}

func restart(machines ...*machine) {
	for _, m := range machines {
		m.stop(syscall.SIGKILL)
	}
	for _, m := range machines {
		m.start()
	}
}

const rotationHasFinished = `ashlar trust status -json | grep '"rotating": false'`

func TestARotationUnderLoadSurvivesAKillAtEveryStep(t *testing.T) {
	t.Parallel()
	n1, n2, n3 := found(t)
	n1.sh("ashlar image create vm1 --size 1MiB; ashlar image create vm2 --size 1MiB")
	web, cron := n1.keyFor("web", "--volume main --images default"), n1.keyFor("cron", "--volume main")
	loads := []*load{startLoad(web, "vm1"), startLoad(n2, "vm2")}
	continues := func() {
		t.Helper()
		for _, l := range loads {
			l.continues()
		}
	}
	old := []*machine{copyOf(n1), copyOf(web), copyOf(cron)}
	for _, m := range old {
		m.sh(useFiles)
	}

	// A stopped node keeps the rotation in its first phase, and an absent key in its second.
	n3.stop(syscall.SIGKILL)
	n1.until("ashlar status | grep 'n3.* down'")
	command, err := harness.StartProcess(n1.command("exec ashlar trust rotate"), filepath.Join(n1.dir, "rotate.log"))
	if err != nil {
		t.Fatal(err)
	}
	n1.until("ashlar trust status | grep 'waiting for node:n3'")
	command.Stop(syscall.SIGKILL)
	restart(n1, n2)
	n3.start()
	n1.until("ashlar trust status | grep 'waiting for cron'")
	for _, m := range []*machine{n1, n2, n3} {
		restart(m)
		m.serves()
		m.sh("ashlar status --wait --timeout 1m")
		continues()
	}
	n3.fails("ashlar trust rotate", "cron: no client has used the key")
	a := n3.admin()
	a.Problem(wire.ProblemRotationPending, "(?s)waits for cron.*which lists what it waits for")
	cron.sh("ashlar status")
	a.Healthy()
	n1.until(rotationHasFinished)
	continues()
	restart(n1, n2, n3)
	continues()

	for _, m := range []*machine{n1, n2, n3, web, cron} {
		m.until(useFiles)
	}
	for _, m := range old {
		m.fails(useFiles, "authentication failed")
	}
	old[0].fails("rm data/trust; ashlar volume list", "authentication failed") // with the old secret
}

func TestOnlyForceCutsOffAbsentNodesAndClients(t *testing.T) {
	t.Parallel()
	n1, _, n3 := found(t)
	ops, absent, frozen := n1.keyFor("ops", "--admin"), n1.keyFor("absent", "--volume main"), n1.keyFor("frozen", "--volume main")
	frozen.sh("chmod 400 etc/client.toml")
	ops.fails("ashlar trust rotate", "absent: no client has used the key")
	frozen.sh(useFiles)
	ops.fails("ashlar trust rotate", "frozen: the client cannot write its key file")
	ops.sh("ashlar trust rotate --force >out; grep -A2 '^Cut off' out | grep '^  absent'; ! ashlar key list | grep ^absent")
	ops.sh("grep -A1 '^These keep a valid key' out | grep '^  frozen'") // a running mount would continue
	absent.fails(useFiles, "`ashlar trust rotate` has replaced")

	ops.sh("ashlar key revoke frozen")
	n3.stop(syscall.SIGKILL)
	ops.sh("ashlar trust rotate --force | grep -A1 'Cut off' | grep node:n3")
	n3.start()
	n3.until("grep '`ashlar trust rotate` has replaced.*`ashlar node join`' log")
	n3.sh("! grep 'upgrade the client' log " + n1.dir + "/log")
	n3.stop(syscall.SIGKILL)
	n3.sh("ashlar node join --config etc/ashlar.toml " + ops.sh("ashlar node token"))
	n3.start()
	n3.serves()
	n3.until("ashlar status --wait --timeout 1m; cmp etc/secret " + n1.dir + "/etc/secret; " + useFiles)
}

func TestAnOldExportDoesNotBringTheOldCABack(t *testing.T) {
	t.Parallel()
	n1, stolen := newMachine(t, "n1"), newMachine(t, "stolen")
	n1.sh(n1.install("--masters n1=" + n1.addr))
	n1.start()
	n1.serves()
	n1.sh("ashlar status --wait --timeout 1m")
	ops := n1.keyFor("ops", "--admin")
	stolen.sh("cp -p " + ops.dir + "/etc/client.toml etc; ashlar volume list")
	ops.sh("ashlar config export --secrets >old.toml; ashlar trust rotate; ashlar config apply old.toml")
	stolen.fails("ashlar volume list", "`ashlar trust rotate` has replaced")
}

func TestOnlyForceCutsOffTheUsersOfTheSecret(t *testing.T) {
	t.Parallel()
	n1, laptop := newMachine(t, "n1"), newMachine(t, "laptop")
	n1.sh(n1.install("--keep-secret --masters n1=" + n1.addr))
	n1.start()
	n1.serves()
	n1.sh("ashlar status --wait --timeout 1m")
	laptop.sh("cp -p " + n1.dir + "/etc/client.toml " + n1.dir + "/etc/secret etc")
	n1.fails("ashlar trust rotate", "secret: any absent client")
	laptop.sh("ashlar volume list")

	c, err := client.Dial(t.Context(), laptop.dir+"/etc/client.toml")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(t.Context())
	const connected = "the process authenticates with the cluster secret"
	n1.fails("ashlar trust rotate", connected)
	n1.sh("ashlar trust rotate --force >out; grep -A1 'Cut off' out | grep '" + connected + "'")
	laptop.fails("ashlar volume list", "authentication failed")
}

// storedSecrets has one of each kind of encrypted record that a command can create without another server.
const storedSecrets = `ashlar bucket create photos main:/photos; ashlar key create app --s3 --bucket photos
	echo twelve-letters | ashlar target account add in
	echo long-password | ashlar smb user add anna
	ashlar alert add webhook http://$RECEIVER/token --name hook`

// publish publishes the image vm, or returns its existing login.
func publish(m *machine) admin.ImageLogin {
	m.t.Helper()
	c, err := admin.Connect(filepath.Join(m.dir, "etc/client.toml"))
	if err != nil {
		m.t.Fatal(err)
	}
	defer c.Close()
	login, err := c.PublishImage(m.t.Context(), "vm", admin.PublishOptions{Initiator: "iqn.2026-01.com.example:a"})
	if err != nil {
		m.t.Fatal(err)
	}
	return *login
}

func TestARotationEncryptsTheStoredSecretsAgain(t *testing.T) {
	t.Parallel()
	n1 := newMachine(t, "n1")
	n1.sh(n1.install("--masters n1=" + n1.addr))
	n1.start()
	n1.serves()
	n1.sh("ashlar status --wait --timeout 1m; ashlar volume create main; ashlar image create vm --size 1MiB; RECEIVER=" + sockettest.Addr(t) + "; " + storedSecrets)
	const export = "ashlar config export --secrets | grep -E '^(secret|secret_key|url|password_hash) '"
	before, login := n1.sh(export), publish(n1)
	n1.sh("ashlar trust rotate >out; for kind in 'S3 keys: app' 'CHAP accounts: in' 'SMB passwords: anna' 'receivers: hook' 'volumes: default/vm'; do grep \"$kind\" out; done")
	n1.sh("ashlar trust secret | cmp - etc/secret")
	if again := publish(n1); again != login {
		t.Errorf("the login of a published image has changed from %+v to %+v", login, again)
	}

	secret, err := config.ReadSecret(filepath.Join(n1.dir, "etc/secret"))
	if err != nil {
		t.Fatal(err)
	}
	// An export with only the new secret proves that no record needs the old one.
	ops := n1.keyFor("ops", "--admin")
	conf, err := client.LoadConfig(filepath.Join(ops.dir, "etc/client.toml"))
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string][]byte{"data/trust": conf.Key, "etc/secret": vault.Parse(secret).Current} {
		if err := errors.Join(os.MkdirAll(filepath.Join(ops.dir, "data"), 0o700), os.WriteFile(filepath.Join(ops.dir, name), text, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	ops.sh("cp " + n1.dir + "/etc/client.toml etc; echo \"node_data = '$PWD/data'\" >>etc/client.toml")
	if after := ops.sh(export); after != before || bytes.Count([]byte(after), []byte("\n")) < 3 {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
}

func TestABackupFromBeforeARotationRestores(t *testing.T) {
	t.Parallel()
	for name, lost := range map[string]string{"masters": "data/master", "system disks": "data"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n1, n2, n3 := found(t)
			web, thief := n1.keyFor("web", "--volume main"), copyOf(n1)
			n1.sh("echo twelve-letters | ashlar target account add in; ashlar metadata backup; mkdir old; ashlar metadata fetch --out old")
			n1.fails("ashlar trust rotate", "web: no client")
			web.sh(useFiles)
			n1.until(rotationHasFinished)
			for _, m := range []*machine{n1, n2, n3} {
				m.stop(syscall.SIGKILL)
			}
			for _, m := range []*machine{n1, n2, n3} {
				m.sh("rm -r disk/metadata-log disk/metadata-backups " + lost)
				m.start()
			}
			n1.until("ashlar metadata restore old/* | grep '3 responded'")
			n1.sh("ashlar metadata restore old/* --accept-data-loss | grep 'older than the last `ashlar trust rotate`'")
			n2.until(useFiles + "; ashlar config export --secrets | grep twelve-letters")
			if lost == "data/master" {
				web.until(useFiles)
			}
			n2.until(rotationHasFinished + "; ashlar trust status | grep 'secret *retired'")
			thief.fails(useFiles, "authentication failed")
		})
	}
}
