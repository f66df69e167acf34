package client

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/volume/clienthook"
	"github.com/ashlarfs/ashlar/internal/volume/file"
)

func init() {
	clienthook.SettingsOf = func(conf any) *clienthook.Settings { return &conf.(*Config).internal }
	clienthook.Sessions = func(c any) masterconn.Sessions { return c.(*Client).locks }
	clienthook.OpenFS = func(ctx context.Context, c any, volume string, drop func(ashlar.Inode, uint64, uint64)) (*file.FS, error) {
		return c.(*Client).openFS(ctx, volume, drop)
	}
}
