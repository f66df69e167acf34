// Package tgtadm speaks the commands of tgt to a cluster: tgtadm, tgt-admin and
// targets.conf, with their grammar, output, messages and exit statuses, so that
// hands and scripts that know them need not learn. Each command becomes a change
// of the configuration that package client keeps, or a question about it.
//
// What a command of tgt says on standard error stands on a line of its own, as
// scripts expect it; where the reason would not be told, a second line that is
// indented tells it. Nothing here is run by a shell, and no process is started.
//
// docs/operations/iscsi.md lists where Ashlar differs from tgt on purpose.
//
// Nothing is locked here, and nothing survives a crash but what the masters
// keep.
package tgtadm

import (
	"context"
	"io"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/report"
)

// Version is the release of tgt whose commands these are.
const Version = "1.0.85"

// Cluster is what the commands are about.
type Cluster interface {
	Targets
	// Cluster returns its UUID.
	Cluster() ashlar.ClusterID
	// Sessions lists who is logged in, on whichever gateway.
	Sessions(ctx context.Context) ([]report.TargetSession, error)
	// AllSessions is like Sessions, but fails if an unreachable gateway may have sessions.
	AllSessions(ctx context.Context) ([]report.TargetSession, error)
	// EndSession closes a connection of an iSCSI session, or with all of them.
	EndSession(ctx context.Context, s report.TargetSession, connection uint16, all bool) error
	// Medium returns size and block size of what is behind a logical unit. It
	// fails with ashlar.NotExist.
	Medium(ctx context.Context, source string) (Medium, error)
	// Unit returns what initiators have set of a logical unit, by its
	// admin.Target.UnitKey.
	Unit(ctx context.Context, key string) (UnitState, error)
	// Portals lists the addresses that gateways listen at.
	Portals(ctx context.Context) ([]Portal, error)
}

// Targets reads and changes the configuration; a admin.TargetStore does.
type Targets interface {
	Read(ctx context.Context) (*admin.Targets, error)
	Change(ctx context.Context, edit func(*admin.Targets) error) error
}

// Medium is what is behind a logical unit.
type Medium struct {
	Size      uint64
	BlockSize uint32
	UUID      string
}

// UnitState is what initiators have set of a logical unit.
type UnitState struct {
	Prevented bool // somebody keeps its medium from removal
	Protected bool // SWP: software write protect
}

// Portal is an address that a gateway listens at.
type Portal struct {
	Addr string // host:port
	Tag  uint16 // the portal group tag: that of the gateway
}

// Stdio is where a command reads and prints.
type Stdio struct {
	In  io.Reader
	Out io.Writer
	Err io.Writer
	// Secret reads a secret without showing it; it is asked for one by prompt.
	Secret func(prompt string) ([]byte, error)
}
