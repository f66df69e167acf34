//go:build linux

package smb

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// smbd loads its VFS modules and uses most of its databases only when a client opens a share. The gateway
// therefore opens one regularly.
//
// That share is an empty local directory, so the probe does not depend on the masters or on the permissions of
// a real share. It is defined in a file that smbd includes only for connections to probeAddr, so clients on
// the network do not see it.
const (
	probeShare   = "ashlar-probe$"
	probeDir     = runDir + "/probe"
	probeConfDir = runDir + "/probe.d"

	probeAddr = "127.0.4.45"

	shareProbeEvery = 5 * time.Second
	// shareProbeMax is long because opening a share waits for CTDB's recoveries. Gateways that restarted
	// because of one recovery would cause the next.
	shareProbeMax = 30 * time.Second
)

// probeConf admits the anonymous probe despite restrictions in extraName. It accepts no password.
const probeConf = written + `[global]
	log level = 0
	ntlm auth = disabled
	restrict anonymous = 0
	server smb encrypt = default

[` + probeShare + `]
	path = ` + probeDir + `
	vfs objects = ` + modules + `
	shadow:mountpoint = ` + probeDir + `
	available = yes
	browseable = no
	guest ok = yes
	read only = yes
	valid users =
	invalid users =
	force user =
	force group =
	max connections = 0
	preexec =
	postexec =
	root preexec =
	root postexec =
`

func (in *instance) writeProbeShare() error {
	return errors.Join(openDirs(probeDir, probeConfDir), in.write(filepath.Join(probeConfDir, probeAddr), probeConf, 0o644))
}

// smbdOpensShare logs in and opens probeShare.
func smbdOpensShare(ctx context.Context) error {
	err := withSMB(ctx, probeAddr, func(c *smbConn) error {
		return c.openShare(probeShare)
	})
	// A denial comes from a restriction in extraName. It says nothing about the shares of real users.
	if err == nil || errors.Is(err, statusAccessDenied) {
		return nil
	}
	return fmt.Errorf("smbd cannot open a share (%w): read its messages in the node's log, and reinstall Samba's packages if it cannot load a module", err)
}

// shareProbe runs smbdOpensShare in the background, so that a slow probe does not delay the others.
type shareProbe struct {
	failure atomic.Pointer[error] // set after two failures in a row
}

func (p *shareProbe) run(ctx context.Context) {
	for failed := false; ; {
		pause := shareProbeEvery
		if failed {
			pause = probeEvery
		}
		if !clock.Sleep(ctx, clock.Real, pause) {
			return
		}
		attempt, cancel := context.WithTimeout(ctx, shareProbeMax)
		err := smbdOpensShare(attempt)
		cancel()
		if err == nil {
			p.failure.Store(nil)
		} else if failed {
			p.failure.Store(&err)
		}
		failed = err != nil
	}
}

// result returns at once.
func (p *shareProbe) result(context.Context) error {
	if err := p.failure.Load(); err != nil {
		return *err
	}
	return nil
}
