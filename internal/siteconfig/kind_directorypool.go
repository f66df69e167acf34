package siteconfig

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var directoryPoolKind = &kind[schema.DirectoryPool]{
	kindInfo: kindInfo{name: "directory_pool", stage: Services},
	nameOf:   func(d *schema.DirectoryPool) string { return d.Volume + ":" + rooted(d.Path) },
	read:     readDirectoryPools,
	clean: func(_ context.Context, _ *review, want, _ *schema.DirectoryPool) error {
		want.Path = rooted(want.Path)
		return nil
	},
	check: func(ctx context.Context, r *review, want, _ *schema.DirectoryPool) error {
		if want.Path == "/" {
			return errors.New("the root directory has the pool of its volume; set pool in the item [[volume]] instead")
		}
		return cmp.Or(directory{want.Volume, want.Path}.checkOutsideSnapshots(), r.needAssignablePool(want.Pool), r.needDirectory(ctx, want.Volume, want.Path))
	},
	put: func(ctx context.Context, c *cluster, want, _ *schema.DirectoryPool) error {
		return c.changeDirectory(ctx, directory{want.Volume, want.Path}, func(ino ashlar.Inode) wire.Message {
			return &wire.AssignPool{Inode: ino, Pool: want.Pool}
		})
	},
}

// needAssignablePool fails unless a directory or an existing volume can get a pool.
func (r *review) needAssignablePool(name string) error {
	r.change.Notes = append(r.change.Notes, "existing files stay in their pools")
	return r.needPool(name)
}

func readDirectoryPools(ctx context.Context, c *cluster) (all []schema.DirectoryPool, _ error) {
	for _, s := range c.status.Volumes {
		v, err := c.volume(ctx, s.Name)
		if err != nil {
			return nil, err
		}
		list, err := v.DirectoryPools()
		if err != nil {
			return nil, err
		}
		slices.SortFunc(list, func(a, b client.DirectoryPool) int { return strings.Compare(a.Path, b.Path) })
		for _, d := range list {
			if d.Path == "" {
				c.warnf("an assignment of pool %s in volume %s is left out, because the path of its directory is too long", d.Pool, s.Name)
				continue
			}
			all = append(all, schema.DirectoryPool{Volume: s.Name, Path: d.Path, Pool: d.Pool})
		}
	}
	return all, nil
}

// DirectoryPools returns the pools that the file assigns in a volume, by the path without its leading slash.
func (f *File) DirectoryPools(volume string) map[string]string {
	pools := map[string]string{}
	for _, raw := range f.items[directoryPoolKind.name] {
		if d, _ := directoryPoolKind.decode(raw, nil); d.Volume == volume { // Parse has checked the item
			pools[client.Clean(d.Path)] = d.Pool
		}
	}
	return pools
}
