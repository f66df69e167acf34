package master

import (
	"context"
	"errors"
	"path"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// When the whole store is verified.
const (
	scrubFirst = 10 * time.Minute // after the start
	scrubEvery = 24 * time.Hour
	scrubAgain = time.Minute // at most this often after read errors
)

const (
	// scrubDir holds the checkpoint that a scrub reads.
	scrubDir = "scrub.tmp"
	// damagedRun is how long a master runs on a damaged store after a repair
	// has failed. The others may need its log before they can help it.
	damagedRun = 10 * time.Second
)

// scrub verifies the whole store, by making a checkpoint of it.
func (m *Master) scrub() error {
	m.scrubMu.Lock()
	defer m.scrubMu.Unlock()
	dir := path.Join(m.cfg.Dir, scrubDir)
	if err := m.cfg.FS.RemoveAll(dir); err != nil {
		return err
	}
	known := m.recovery.damage()
	_, err := m.store.Checkpoint(dir)
	if err == nil && known != nil { // it was a transient read error
		m.recovery.clearDamage()
	}
	return errors.Join(err, m.cfg.FS.RemoveAll(dir))
}

// runScrubs scrubs the store on schedule, and soon after a read has failed.
func (m *Master) runScrubs() {
	for pause := scrubFirst; ; pause = scrubEvery {
		t := timeout(m.clk, pause)
		select {
		case <-t.c:
		case <-m.readFailed:
		case <-m.ctx.Done():
		}
		if t.stop(); m.ctx.Err() != nil {
			return
		}
		if err := m.scrub(); err != nil {
			m.log.Error("verification of the metadata store failed", "err", err)
		}
		if !clock.Sleep(m.ctx, m.clk, scrubAgain) {
			return
		}
	}
}

// watchStore stops this master for a repair once its store is damaged and
// another master has an intact one. Until then it serves what it can read.
func (m *Master) watchStore(node *consensus.Node, damagedAtStart bool) {
	if damagedAtStart && !clock.Sleep(m.ctx, m.clk, damagedRun) {
		return
	}
	for logged := false; ; {
		damage := m.recovery.damage()
		if damage == nil {
			logged = false
			select {
			case <-m.recovery.damageFound:
				continue
			case <-m.ctx.Done():
				return
			}
		}
		if !logged {
			p := m.cfg.damageProblem(atRisk, damage)
			m.log.Error(p.What, "next", p.Next)
			logged = true
		}
		if slices.ContainsFunc(askEach(m.ctx, m.cfg.knownAddrs(true), m.cfg.masterState), canDonate) {
			ctx, cancel := context.WithTimeout(m.ctx, joinAsk)
			_ = node.TransferLeadership(ctx) // otherwise the others hold an election
			cancel()
			m.fail(damage)
			return
		}
		if !clock.Sleep(m.ctx, m.clk, m.cfg.Renew) {
			return
		}
	}
}

// canDonate tells whether a master can send a checkpoint.
func canDonate(st *wire.MasterState) bool {
	return st != nil && st.Member != 0 && !st.Damaged
}
