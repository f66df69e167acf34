package siteconfig

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

func modeText(mode uint16) string { return fmt.Sprintf("%04o", mode&0o7777) }

var volumeKind = &kind[schema.Volume]{
	kindInfo: kindInfo{name: "volume", stage: Storage},
	nameOf:   func(v *schema.Volume) string { return v.Name },
	read:     readVolumes,
	clean: func(_ context.Context, r *review, want, have *schema.Volume) error {
		if !r.given("stripe_unit") && (have == nil || have.StripeUnit == have.ChunkSize) {
			want.StripeUnit = want.ChunkSize
		}
		if mode, ok := schema.ParseMode(want.Mode); ok {
			want.Mode = modeText(mode)
		}
		if want.Snapdir == "" && have != nil {
			want.Snapdir = have.Snapdir
		}
		return nil
	},
	check: func(_ context.Context, r *review, want, have *schema.Volume) error {
		if err := cmp.Or(want.Policy().Validate(), r.needPool(want.Pool)); err != nil {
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
	if slices.ContainsFunc(r.live.status.DeletedVolumes, func(v report.DeletedVolume) bool { return v.Name == name }) {
		return r.risky("an empty volume would take the name of one in the trash, which `ashlar trash restore --volume " + name + "` brings back")
	}
	return nil
}

func readVolumes(ctx context.Context, c *cluster) (all []schema.Volume, _ error) {
	for _, s := range c.status.Volumes {
		v, err := c.volume(ctx, s.Name)
		if err != nil {
			return nil, err
		}
		info, err := v.Stat(".")
		if err != nil {
			return nil, err
		}
		root, settings := info.Sys().(*ashlar.Attr), schema.VolumeOf(&s)
		settings.UID, settings.GID, settings.Mode = root.UID, root.GID, modeText(root.Mode)
		all = append(all, settings)
	}
	return all, nil
}

func putVolume(ctx context.Context, c *cluster, want, have *schema.Volume) (err error) {
	if have == nil {
		have, err = new(schema.Volume), c.conn.CreateVolume(ctx, want.Name, want.Options())
	} else {
		err = updateVolume(ctx, c, want, have)
	}
	if err != nil || !differs(want.Trash, have.Trash) {
		return err
	}
	return c.conn.SetTrashRetention(ctx, want.Name, *want.Trash)
}

func updateVolume(ctx context.Context, c *cluster, want, have *schema.Volume) error {
	change := admin.VolumeChange{Policy: ifChanged(want.Policy(), have.Policy()), Snapdir: ifChanged(want.Snapdir, have.Snapdir)}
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
	mode, _ := schema.ParseMode(want.Mode) // validate has checked it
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

var quotaKind = &kind[schema.Quota]{
	kindInfo: kindInfo{name: "quota", stage: Services},
	nameOf:   func(q *schema.Quota) string { return q.Volume + ":" + rooted(q.Path) },
	blank:    func(q *schema.Quota) bool { return q.Path == "/" && q.Bytes == 0 && q.Inodes == 0 },
	external: isKubernetesQuota,
	read:     readQuotas,
	clean: func(_ context.Context, _ *review, want, have *schema.Quota) error {
		want.Path = rooted(want.Path)
		if have != nil && isKubernetesQuota(want) {
			want.Bytes = cmp.Or(have.Bytes, want.Bytes)
		}
		return nil
	},
	check: checkQuota,
	put: func(ctx context.Context, c *cluster, want, _ *schema.Quota) error {
		return c.changeDirectory(ctx, directory{want.Volume, want.Path}, func(ino ashlar.Inode) wire.Message {
			return &wire.SetQuota{Inode: ino, Set: wire.QuotaBytes | wire.QuotaInodes, Bytes: want.Bytes, Inodes: want.Inodes}
		})
	},
}

func checkQuota(ctx context.Context, r *review, want, have *schema.Quota) error {
	if have == nil && want.Bytes == 0 && want.Inodes == 0 { // the masters refuse to remove a missing quota
		return cmp.Or(r.needVolume(want.Volume), errUnchanged)
	}
	dir := directory{want.Volume, want.Path}
	if isKubernetesQuota(want) {
		if at, err := r.findDirectory(ctx, dir); err != nil || len(at.missing) > 0 {
			return cmp.Or(err, errUnchanged)
		}
	}
	r.planInodeLimit(dir, cmp.Or(have, new(schema.Quota)).Inodes, want.Inodes)
	return cmp.Or(dir.checkOutsideSnapshots(), r.needDirectory(ctx, want.Volume, want.Path))
}

func hasPath(q client.Quota) bool { return q.ID == 0 || rooted(q.Path) != "/" }

func readQuotas(ctx context.Context, c *cluster) (all []schema.Quota, _ error) {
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
			all = append(all, schema.Quota{Volume: s.Name, Path: rooted(q.Path), Bytes: q.BytesLimit, Inodes: q.InodesLimit})
		}
	}
	return all, nil
}
