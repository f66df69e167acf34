package master

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

func TestAForcedQuorumReportsTheStepThatItIsAt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reported := make(chan struct{})
		c := newRoles(t, 3, func(cfg *Config) {
			cfg.FS = errfs.Wrap(cfg.FS, func(op errfs.Op) error {
				if strings.Contains(op.Path, stagingDir+"/scratch") { // the step before lasts until it is reported
					select {
					case <-reported:
					case <-t.Context().Done():
					}
				}
				return nil
			})
		})
		c.down(c.names()...)
		c.up("m1")
		synctest.Wait() // until m1 has replayed its log
		release := sync.OnceFunc(func() { close(reported) })
		_, err := c.adminConn().ForceQuorumWithProgress(c.ctx(), "m1", func(step string, _, _ uint64) {
			if step == "asking the chunkservers" {
				release()
			}
		})
		c.ok(err)
		select {
		case <-reported:
		default:
			t.Error("no step of the reconciliation was reported")
		}
		c.wantDirs("first")
	})
}
