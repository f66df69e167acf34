//go:build integration

package trust

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
)

// office is a cluster with the volumes main and other, an image, and keys by name.
type office struct {
	*cluster
	keys map[string]string
}

func TestWhoMayDoWhat(t *testing.T) {
	c := start(t)
	c.run("volume", "create", "other")
	c.run("image", "create", "disk", "--size", "8MiB")
	for _, name := range []string{"main", "other"} {
		v := c.asRoot(c.admin, name)
		c.check(errors.Join(v.Chmod(".", 0o777|os.ModeSticky), v.WriteFile("public", []byte("public"), 0o644), v.WriteFile("private", []byte("private"), 0o600)))
	}
	keys := map[string]string{
		"boss":     c.key("boss", "--admin"),
		"all":      c.key("all", "--all-volumes"),
		"writer":   c.key("writer", "--volume", "main"),
		"reader":   c.key("reader", "--volume", "main", "--read-only"),
		"squashed": c.key("squashed", "--volume", "main", "--squash"),
		"guests":   c.key("guests", "--images", "default"),
		"far":      c.key("far", "--all-volumes", "--from", "192.0.2.0/24"),
	}
	for _, part := range []struct {
		name string
		run  func(office)
	}{
		{"commands", office.commands}, {"SDK", office.sdk}, {"mounts", office.mounts},
		{"kinds", office.kinds}, {"sessions", office.sessions}, {"chunkservers", office.chunkservers},
	} {
		t.Run(part.name, func(t *testing.T) { part.run(office{c.in(t), keys}) })
	}
}

// asRoot opens a volume for user 0.
func (c *cluster) asRoot(file, volume string) *client.Volume {
	c.Helper()
	v, err := c.dial(file).Volume(c.Context(), volume)
	c.check(err)
	return v.WithCred(ashlar.Cred{})
}

func among(names, name string) bool { return slices.Contains(strings.Fields(names), name) }

func (o office) commands() {
	local := filepath.Join(o.Dir, "local")
	o.check(os.WriteFile(local, []byte("data"), 0o644))
	const everybody = "boss all writer reader squashed guests"
	for _, row := range []struct{ command, may string }{
		{"status", everybody},
		{"volume list", everybody},
		{"fs cat main:/public", "boss all writer reader squashed"},
		{"fs cat other:/public", "boss all"},
		{"fs cp " + local + " main:/KEY", "boss all writer squashed"},
		{"fs snapshot main:/public main:/KEY.snapshot", "boss all writer squashed"},
		{"quota get main:/", "boss all writer reader squashed"},
		{"lock run main:backup -- true", "boss all writer squashed"},
		{"lock run other:backup -- true", "boss all"},
		{"lock run gateways -- true", "boss"},
		{"lock list", "boss"},
		{"image info disk", "boss all guests"},
		{"image export disk " + local + ".KEY", "boss all guests"},
		{"image create KEY --size 1MiB", "boss"},
		{"fs cp " + local + " .images.default:/KEY", "boss"},
		{"volume create KEY", "boss"},
		{"node undrain n1", "boss"},
		{"node token", "boss"},
		{"target list", "boss"},
		{"key create KEY2 --admin --output " + local + ".KEY2", "boss"},
	} {
		for name, file := range o.keys {
			out, err := o.try(file, strings.Fields(strings.ReplaceAll(row.command, "KEY", name))...)
			if (err == nil) != among(row.may, name) || err != nil && !strings.Contains(out, "key "+name) {
				o.Errorf("%s: ashlar %s: %v\n%s", name, row.command, err, out)
			}
		}
	}
	if out, _ := o.try(o.keys["writer"], "status"); strings.Contains(out, "administ") {
		o.Errorf("what a key may not see is a problem:\n%s", out)
	}
}

func (o office) sdk() {
	ctx := o.Context()
	for _, name := range []string{"writer", "reader", "squashed"} {
		v := o.asRoot(o.keys[name], "main")
		_, private := v.ReadFile("private")
		for _, row := range []struct {
			what string
			err  error
			may  string
		}{
			{"read what is root's alone", private, "writer reader"},
			{"write", v.WriteFile("sdk-"+name, make([]byte, 3<<20), 0o644), "writer squashed"},
			{"write to root's", v.WriteFile("public", []byte("public"), 0o644), "writer"},
			{"change the mode of root's", v.Chmod("private", 0o600), "writer"},
		} {
			refused := errors.Is(row.err, ashlar.Permission) || errors.Is(row.err, ashlar.NotOwner) || errors.Is(row.err, ashlar.ReadOnly)
			if may := among(row.may, name); may && row.err != nil || !may && !refused {
				o.Errorf("%s: %s: %v", name, row.what, row.err)
			}
		}
	}
	guests := o.dial(o.keys["guests"])
	st, err := guests.Admin().Status(ctx)
	o.check(err)
	if len(st.Volumes) != 0 || len(st.Images) != 1 || len(st.Sessions) != 1 {
		o.Errorf("a key for images is told of %+v, %+v, %+v", st.Volumes, st.Images, st.Sessions)
	}

	disk, err := guests.OpenImage(ctx, "disk", client.OpenImage{})
	o.check(err)
	block, got := bytes.Repeat([]byte("b"), 4096), make([]byte, 4096)
	o.check(disk.WriteAt(ctx, block, 0, true))
	o.run("image", "snapshot", "create", "disk@then")
	o.check(errors.Join(disk.WriteAt(ctx, block, 4<<20, true), disk.ReadAt(ctx, got, 0)))
	hidden := o.asRoot(o.keys["guests"], ashlar.ImageVolume("default"))
	files, err := hidden.ReadDir(".")
	if o.check(err); len(files) < 2 {
		o.Errorf("an image and its snapshot are %d files", len(files))
	}
	for _, f := range files {
		for _, err := range []error{hidden.WriteFile(f.Name(), block, 0o600), hidden.Remove(f.Name())} {
			if !errors.Is(err, ashlar.Permission) {
				o.Errorf("a key for images changes %s: %v", f.Name(), err)
			}
		}
	}
	then, err := guests.OpenImage(ctx, "disk@then", client.OpenImage{ReadOnly: true})
	o.check(err)
	if runs, err := disk.Changed(ctx, then, 0, 8<<20); err != nil || len(runs) != 1 || !bytes.Equal(got, block) {
		o.Errorf("after a snapshot the image has %.8q, and has changed in %v: %v", got, runs, err)
	}
}

// shell runs a script in a directory as a user, who is in the group 2000 too.
func (c *cluster) shell(uid uint32, dir, script string) (string, error) {
	cmd := exec.CommandContext(c.Context(), "timeout", "60", "sh", "-ec", `umask 022; cd "$0"; `+script, dir)
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid, Groups: []uint32{2000}}}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// daysWork is what an ordinary user does.
const daysWork = `cd $(mktemp -d -p .)
	for i in $(seq 40); do echo $i >f$i; done; test $(cat f* | wc -l) = 40
	seq 300000 >big; echo end >>big; cp big copy; cmp big copy; truncate -s 9 copy; echo more >>copy; sync copy
	fallocate -l 2M room; fallocate -p -l 1M big; ln f1 hard; ln -s f1 soft; mv f2 f3; touch -d yesterday f4; chgrp 2000 f5
	chmod 444 big; cp -a --reflink=never --sparse=always big kept; cmp big kept
	(umask 777; truncate -s 1M shut)
	exec 3>setuid; echo x >&3; chmod 4755 setuid; exec 3>&-; test -u setuid
	flock f6 true; ls -l >/dev/null; rm -f *; echo worked`

func (o office) mounts() {
	at := map[string]string{}
	for _, name := range []string{"writer", "reader", "squashed"} {
		at[name] = o.mount(o.keys[name], "main")
	}
	const root, alice, bob = 0, 1000, 1001
	const denied, notPermitted, readOnly = "Permission denied", "Operation not permitted", "Read-only file system"
	for _, row := range []struct {
		key          string
		uid          uint32
		script, says string
	}{
		{"writer", alice, daysWork, "worked"},
		{"writer", root, "mkdir -m 770 team; echo plan >team/plan; chmod 4660 team/plan; chgrp -R 2000 team; chmod u+s team/plan; cat private", "private"},
		{"reader", alice, "flock -s public cat team/plan", "plan\n"},
		{"reader", root, "grep $PWD /proc/mounts", " ro,"},
		{"reader", root, "touch new", readOnly},
		{"reader", root, "mount -i -o remount,rw $PWD; echo x >>public", readOnly},
		{"reader", root, "mkdir new", readOnly},
		{"squashed", alice, daysWork, "worked"},
		{"squashed", alice, "echo more >>team/plan; touch team/new; stat -c %a team/plan; cat team/plan", "660\nplan\nmore"},
		{"squashed", alice, "test ! -u team/plan; echo diary >mine; chmod 600 mine; cat mine", "diary"},
		{"squashed", bob, "cat mine", denied},
		{"squashed", root, "cat mine", denied},
		{"squashed", alice, "chmod 622 mine; cat mine", "diary"},
		{"squashed", root, "cat <>mine", denied},
		{"squashed", root, "cat private", denied},
		{"squashed", root, "echo x >>public", denied},
		{"squashed", root, "rm -f mine", notPermitted},
		{"squashed", root, "chmod 666 private", notPermitted},
		{"squashed", root, "mknod null c 1 3", notPermitted},
		{"squashed", root, "cp public copied; stat -c %u:%g copied; cat copied", "65534:65534\npublic"},
		{"squashed", root, "chown 0 copied", notPermitted},
	} {
		if out, err := o.shell(row.uid, at[row.key], row.script); !strings.Contains(out, row.says) {
			o.Errorf("%s, user %d: %s: %v, want %q:\n%s", row.key, row.uid, row.script, err, row.says, out)
		}
	}
	if out, err := o.try("", "mount", "--foreground", o.keys["writer"]+":other", o.TempDir()); !strings.Contains(out, "has no access to volume other") {
		o.Errorf("a mount of another volume: %v\n%s", err, out)
	}
}
