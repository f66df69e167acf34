package client_test

import (
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The leader recalls no lease between two views of one session. A view that buffered a chmod of a
// directory would therefore lose it when the other view creates a name there.
func TestASecondViewOfAVolumeLosesNoChange(t *testing.T) {
	f := startCluster(t)
	for _, first := range []string{"volume", "mount"} {
		c, err := client.Dial(f.Ctx, f.ClientFile())
		f.Check(err)
		var v *client.Volume
		if first == "volume" {
			v, err = c.Volume(f.Ctx, "main")
			f.Check(err)
		}
		mount, err := plumbing.OpenFS(f.Ctx, c, "main", func(ashlar.Inode, uint64, uint64) {})
		f.Check(err)
		root := ashlar.Cred{Checked: true}
		dir, err := mount.Make(f.Ctx, root, &wire.Make{Parent: mount.Root(), Name: first, Type: ashlar.TypeDir, Mode: 0o777})
		f.Check(err)
		chmod := func(mode uint16) error {
			_, err := mount.SetAttr(f.Ctx, root, &wire.SetAttr{Inode: dir.Inode, Valid: wire.SetMode, Mode: mode})
			return err
		}
		f.Check(chmod(0o707))
		if v == nil {
			v, err = c.Volume(f.Ctx, "main")
			f.Check(err)
		}
		if err := errors.Join(v.Mkdir(first+"/child", 0o755), chmod(0o750), c.Close(f.Ctx)); err != nil {
			t.Errorf("%s first: %v", first, err)
		}
	}
}
