//go:build linux

package smb

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"sync/atomic"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// Two versions of Samba cannot run in one CTDB cluster. A second version of smbd blocks for a minute and then
// exits. When two releases of ctdbd meet, the one that started later shuts down, even if its gateway was
// serving a moment ago.
//
// Every gateway therefore holds versionLock in shared mode while it runs Samba. The lock's value is the version
// that the holders run. A gateway with another version starts nothing until all of them have stopped.
const versionLock = "smb/version"

// versionConflict means that other gateways run another version of Samba.
type versionConflict struct{ installed, running string }

func (c *versionConflict) Error() string {
	return fmt.Sprintf("Samba %s is installed here, but other gateways run %s, and two versions cannot serve together: "+
		"install the same version on all SMB gateways, and this gateway starts automatically; see docs/operations/update-samba.md", c.installed, c.running)
}

// lockValue returns a version in a form that fits into the value of a lock.
func lockValue(version string) string {
	if len(version) <= client.LockValueMax {
		return version
	}
	return fmt.Sprintf("%s...%.4x", version[:client.LockValueMax-11], sha256.Sum256([]byte(version)))
}

// lockVersion acquires versionLock for a version. It fails with a *versionConflict.
func lockVersion(ctx context.Context, cluster Cluster, version string) (*client.Lock, error) {
	ctx, cancel := context.WithTimeout(ctx, toolMax)
	defer cancel()
	own := lockValue(version)
	l, err := cluster.TryLock(ctx, versionLock, client.EX)
	if l != nil { // no gateway runs Samba
		err = l.ConvertWith(ctx, client.PR, []byte(own))
	} else if err == nil {
		l, err = cluster.Lock(ctx, versionLock, client.PR)
	}
	if err == nil {
		switch running, valid := l.Value(); {
		case !valid || len(running) == 0:
			err = errors.New("another gateway failed while it was starting")
		case string(running) != own:
			unlock(l)
			return nil, &versionConflict{version, string(running)}
		default:
			return l, nil
		}
	}
	if l != nil {
		unlock(l)
	}
	return nil, fmt.Errorf("cannot compare the Samba version with that of the other gateways; retrying: %w", err)
}

func unlock(l *client.Lock) {
	ctx, cancel := context.WithTimeout(context.Background(), stopPatience)
	defer cancel()
	_ = l.Unlock(ctx) // the client completes it when a master responds
}

// versionClaim holds versionLock. The lock is lost when the masters are unreachable. Samba keeps running then,
// and the claim acquires the lock again.
type versionClaim struct {
	cancel   context.CancelFunc
	released chan struct{}
	conflict atomic.Pointer[versionConflict] // set if another version acquired the lock first
}

// claimVersion fails with a *versionConflict if other gateways run another version.
func claimVersion(ctx context.Context, cluster Cluster, version string) (*versionClaim, error) {
	l, err := lockVersion(ctx, cluster, version)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // the claim must outlast the daemons
	c := &versionClaim{cancel: cancel, released: make(chan struct{})}
	go func() {
		defer close(c.released)
		for l != nil {
			select {
			case <-l.Lost():
			case <-ctx.Done():
			}
			unlock(l)
			l = c.lockAgain(ctx, cluster, version)
		}
	}()
	return c, nil
}

// lockAgain returns nil after a conflict, and when ctx has ended.
func (c *versionClaim) lockAgain(ctx context.Context, cluster Cluster, version string) *client.Lock {
	for ctx.Err() == nil {
		l, err := lockVersion(ctx, cluster, version)
		if conflict, ok := errors.AsType[*versionConflict](err); ok {
			c.conflict.Store(conflict)
			return nil
		}
		if err == nil {
			return l
		}
		clock.Sleep(ctx, clock.Real, againAfter)
	}
	return nil
}

func (c *versionClaim) release() {
	c.cancel()
	<-c.released
}

// mixedVersions matches the parameter with which an administrator turns off smbd's own comparison of versions.
var mixedVersions = regexp.MustCompile(`(?im)^[\s\x{feff}]*allow *unsafe *cluster *upgrade\s*=\s*(yes|true|on|1)\s*$`)

// claimVersion claims the installed version, unless the administrator allows mixed versions.
func (in *instance) claimVersion(ctx context.Context) error {
	extra, err := in.extra()
	if err == nil && !mixedVersions.MatchString(extra) {
		in.version, err = claimVersion(ctx, in.cluster, in.build.Version)
	}
	return err
}

// programFiles identifies the files from which the daemons were started, by path.
type programFiles map[string]os.FileInfo

func statPrograms(names ...string) (programFiles, error) {
	files := programFiles{}
	for _, name := range names {
		path, err := exec.LookPath(name)
		if err != nil {
			return nil, err
		}
		if files[path], err = os.Stat(path); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// replaced reports whether a package manager has replaced or removed one of the programs. The running smbd then
// cannot load the modules for a new connection, or lacks the fixes of the update.
func (files programFiles) replaced() bool {
	for path, was := range files {
		if now, err := os.Stat(path); err != nil || !os.SameFile(was, now) || !was.ModTime().Equal(now.ModTime()) {
			return true
		}
	}
	return false
}
