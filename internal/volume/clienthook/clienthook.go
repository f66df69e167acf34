// Package clienthook connects package plumbing to the unexported parts of package client, whose API
// names no internal type. Package client sets the hooks when it is initialized, and only package
// plumbing calls them.
package clienthook

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/volume/file"
)

// Settings is the unexported part of a client.Config. Every field is optional.
type Settings struct {
	Local   *rpc.Local     // the servers in this process, which the client calls without a socket
	KeyRing *trust.KeyRing // replaces Key and NodeFile inside a node
	Clock   clock.Clock    // replaces the system clock

	AcceptOutdated bool // see rpc.ClientOptions
}

// The hooks. This package cannot name the types of package client, so conf is a *client.Config, and c is
// a *client.Client.
var (
	SettingsOf func(conf any) *Settings
	Sessions   func(c any) masterconn.Sessions
	OpenFS     func(ctx context.Context, c any, volume string, drop func(ino ashlar.Inode, off, n uint64)) (*file.FS, error)
)
