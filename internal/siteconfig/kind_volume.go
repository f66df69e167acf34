package siteconfig

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/wire"
)

type volume struct {
	Name        string `json:"name"`
	Pool        string `json:"pool"`
	ChunkSize   uint32 `json:"chunk_size"`
	StripeWidth uint8  `json:"stripe_width"`
	StripeUnit  uint32 `json:"stripe_unit"`
	// UID, GID and Mode belong to the root directory.
	UID  uint32 `json:"uid"`
	GID  uint32 `json:"gid"`
	Mode string `json:"mode"`
	// Trash is nil for the default of a new volume.
	Trash   *time.Duration `json:"trash"`
	Snapdir ashlar.Snapdir `json:"snapdir"`
}

func (v *volume) policy() ashlar.Policy {
	return ashlar.Policy{ChunkSize: v.ChunkSize, StripeWidth: v.StripeWidth, StripeUnit: v.StripeUnit}
}

func (v *volume) mode() (uint16, error) {
	mode, err := strconv.ParseUint(v.Mode, 8, 12)
	if err != nil {
		return 0, fmt.Errorf("invalid mode %q: expected octal digits, such as \"0755\"", v.Mode)
	}
	return uint16(mode), nil
}

func modeText(mode uint16) string { return fmt.Sprintf("%04o", mode&0o7777) }

var volumeKind = &kind[volume]{
	kindInfo: kindInfo{
		name: "volume", stage: Storage, required: []string{"name"},
		kept: []string{"pool", "chunk_size", "stripe_width", "stripe_unit", "uid", "gid", "mode", "trash", "snapdir"},
	},
	nameOf: func(v *volume) string { return v.Name },
	read:   readVolumes,
	clean: func(_ context.Context, r *review, want, have *volume) error {
		if !r.given("stripe_unit") && (have == nil || have.StripeUnit == have.ChunkSize) {
			want.StripeUnit = want.ChunkSize
		}
		mode, err := want.mode()
		if want.Mode = modeText(mode); want.Snapdir == "" && have != nil {
			want.Snapdir = have.Snapdir
		}
		return err
	},
	check: func(_ context.Context, r *review, want, have *volume) error {
		if want.Snapdir != "" && !want.Snapdir.Valid() {
			return fmt.Errorf("invalid snapdir %q: expected hidden or visible", want.Snapdir)
		}
		if err := cmp.Or(checkNames("name", want.Name), want.policy().Validate(), r.needPool(want.Pool)); err != nil {
			return err
		}
		if have == nil {
			return checkVolumeNotInTrash(r, want.Name)
		}
		if want.Pool != have.Pool {
			if err := r.needAssignablePool(want.Pool); err != nil {
				return err
			}
		}
		return checkTrash(r, want.Trash, have.Trash, r.live.volumeStatus(want.Name).Trash.Entries)
	},
	put: putVolume,
}

// checkVolumeNotInTrash keeps an empty volume from taking the name of one that can still be restored.
func checkVolumeNotInTrash(r *review, name string) error {
	if slices.ContainsFunc(r.live.status.DeletedVolumes, func(v ashlar.DeletedVolume) bool { return v.Name == name }) {
		return r.risky("an empty volume would take the name of one in the trash, which `ashlar trash restore --volume " + name + "` brings back")
	}
	return nil
}

func readVolumes(ctx context.Context, c *cluster) (all []volume, _ error) {
	for _, s := range c.status.Volumes {
		v, err := c.volume(ctx, s.Name)
		if err != nil {
			return nil, err
		}
		info, err := v.Stat(".")
		if err != nil {
			return nil, err
		}
		root := info.Sys().(*ashlar.Attr)
		all = append(all, volume{
			Name: s.Name, Pool: s.Pool, ChunkSize: s.ChunkSize, StripeWidth: uint8(s.StripeWidth), StripeUnit: s.StripeUnit,
			UID: root.UID, GID: root.GID, Mode: modeText(root.Mode), Trash: new(fromSeconds(s.Trash.Retention)), Snapdir: s.Snapdir,
		})
	}
	return all, nil
}

func putVolume(ctx context.Context, c *cluster, want, have *volume) error {
	mode, err := want.mode()
	if err != nil {
		return err
	}
	if have == nil {
		have = new(volume)
		err = c.conn.CreateVolume(ctx, want.Name, admin.VolumeOptions{
			Pool: want.Pool, Policy: want.policy(), Mode: &mode, UID: want.UID, GID: want.GID, Snapdir: want.Snapdir,
		})
	} else {
		err = updateVolume(ctx, c, want, have, mode)
	}
	if err != nil || !differs(want.Trash, have.Trash) {
		return err
	}
	return c.conn.SetTrashRetention(ctx, want.Name, *want.Trash)
}

func updateVolume(ctx context.Context, c *cluster, want, have *volume, mode uint16) error {
	change := admin.VolumeChange{Policy: ifChanged(want.policy(), have.policy()), Snapdir: ifChanged(want.Snapdir, have.Snapdir)}
	change.Pool = ifChanged(want.Pool, have.Pool)
	if change != (admin.VolumeChange{}) {
		if err := c.conn.UpdateVolume(ctx, want.Name, change); err != nil {
			return err
		}
	}
	v, err := c.volume(ctx, want.Name)
	if err == nil && (want.UID != have.UID || want.GID != have.GID) {
		err = v.Chown(".", int(want.UID), int(want.GID))
	}
	if err != nil || want.Mode == have.Mode {
		return err
	}
	fileMode := fs.FileMode(mode).Perm()
	for bit, flag := range map[uint16]fs.FileMode{0o4000: fs.ModeSetuid, 0o2000: fs.ModeSetgid, 0o1000: fs.ModeSticky} {
		if mode&bit != 0 {
			fileMode |= flag
		}
	}
	return v.Chmod(".", fileMode)
}

// rooted returns a path in its clean, absolute form.
func rooted(p string) string { return path.Join("/", p) }

type quota struct {
	Volume string `json:"volume"`
	Path   string `json:"path"`
	Bytes  uint64 `json:"bytes"`
	Inodes uint64 `json:"inodes"`
}

var quotaKind = &kind[quota]{
	kindInfo: kindInfo{name: "quota", stage: Services, required: []string{"volume"}},
	nameOf:   func(q *quota) string { return q.Volume + ":" + rooted(q.Path) },
	blank:    func(q *quota) bool { return q.Path == "/" && q.Bytes == 0 && q.Inodes == 0 },
	external: (*quota).ownedByKubernetes,
	read:     readQuotas,
	clean: func(_ context.Context, _ *review, want, have *quota) error {
		want.Path = rooted(want.Path)
		if have != nil && want.ownedByKubernetes() {
			want.Bytes = cmp.Or(have.Bytes, want.Bytes)
		}
		return nil
	},
	check: checkQuota,
	put: func(ctx context.Context, c *cluster, want, _ *quota) error {
		return c.changeDirectory(ctx, directory{want.Volume, want.Path}, func(ino ashlar.Inode) wire.Message {
			return &wire.SetQuota{Inode: ino, Set: wire.QuotaBytes | wire.QuotaInodes, Bytes: want.Bytes, Inodes: want.Inodes}
		})
	},
}

func checkQuota(ctx context.Context, r *review, want, have *quota) error {
	if have == nil && want.Bytes == 0 && want.Inodes == 0 { // the masters refuse to remove a missing quota
		return cmp.Or(r.needVolume(want.Volume), errUnchanged)
	}
	dir := directory{want.Volume, want.Path}
	if want.ownedByKubernetes() {
		if at, err := r.findDirectory(ctx, dir); err != nil || len(at.missing) > 0 {
			return cmp.Or(err, errUnchanged)
		}
	}
	r.planInodeLimit(dir, cmp.Or(have, new(quota)).Inodes, want.Inodes)
	return cmp.Or(dir.checkOutsideSnapshots(), r.needDirectory(ctx, want.Volume, want.Path))
}

func hasPath(q client.Quota) bool { return q.ID == 0 || rooted(q.Path) != "/" }

func readQuotas(ctx context.Context, c *cluster) (all []quota, _ error) {
	for _, s := range c.status.Volumes {
		v, err := c.volume(ctx, s.Name)
		if err != nil {
			return nil, err
		}
		quotas, err := v.Quotas()
		if err != nil {
			return nil, err
		}
		for _, q := range quotas {
			if !hasPath(q) { // it must not become the quota of the whole volume
				c.warnf("quota %d of volume %s is left out, because its directory has no path", q.ID, s.Name)
				continue
			}
			all = append(all, quota{s.Name, rooted(q.Path), q.BytesLimit, q.InodesLimit})
		}
	}
	return all, nil
}
