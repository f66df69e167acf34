package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// cutBefore is how long before it is killed a client may be cut off.
const cutBefore = 200 * time.Millisecond

// dice draws the parts of faults.
type dice struct {
	*rand.Rand
	conf *Config
}

func (conf *Config) dice(purpose string) dice {
	return dice{newRand(conf.Seed, "faults "+purpose), conf}
}

func (d dice) between(least, most time.Duration) time.Duration {
	return (least + time.Duration(d.Int64N(int64(most-least)))).Round(time.Millisecond)
}

func (d dice) at() time.Duration { return d.between(0, faultsFor) }

// length is between 50 ms and 13 s. Short and long faults are equally likely.
func (d dice) length() time.Duration {
	least := 50 * time.Millisecond << d.IntN(8)
	return d.between(least, 2*least)
}

func (d dice) oneOf(words ...string) string { return words[d.IntN(len(words))] }

func (d dice) client() string { return fmt.Sprintf("c%d", 1+d.IntN(d.conf.Clients)) }

func (d dice) machine() string {
	if d.IntN(3) == 0 {
		return leader
	}
	return fmt.Sprintf("n%d", 1+d.IntN(max(d.conf.Masters, d.conf.Chunkservers)))
}

func (d dice) master() string { return d.oneOf(leader, fmt.Sprintf("n%d", 1+d.IntN(d.conf.Masters))) }

func (d dice) chunkserver() string {
	return fmt.Sprintf("n%d", max(0, d.conf.Masters-d.conf.Chunkservers)+1+d.IntN(d.conf.Chunkservers))
}

// drawers lists, by the name that a seed draws, how often a fault occurs at most and the
// function that draws one occurrence.
var drawers = map[string]struct {
	most int
	draw func(d dice, name string) Schedule
}{
	kill: {4, ofMachine}, power: {3, ofMachine}, isolate: {3, ofMachine}, slow: {1, ofMachine}, setting: {1, ofMachine},
	drain: {2, ofMachine}, stop: {2, ofMachine}, pause: {4, ofAnyProcess},
	cut: {3, ofLink}, deaf: {3, ofLink}, reset: {2, ofLink},
	dark: {2, ofAll}, darkAfter: {2, ofAll}, lossy: {1, ofAll}, rolling: {1, ofAllInTurn}, shutdown: {1, ofAllInTurn},
	shareRack: {1, sharedRack}, crawl: {1, crawler},
	onDisk: {3, ofDisk}, stuckDisks: {1, stuckDisk}, alone: {3, deposedLeader},
	clientKills: {3, killedClient}, clientPauses: {3, pausedClient}, failover: {1, pausedActiveHost},

	rot: {1, ofChunks}, zero: {1, ofChunks}, misdirect: {1, ofChunks}, stale: {1, ofChunks}, unreadable: {1, ofChunks}, vanish: {1, ofChunks},
	lose: {1, ofChunks}, rollback: {1, ofChunks}, journals: {1, ofChunks}, decay: {4, badSectors}, decayInOutage: {2, badSectorsInOutage},
	masterDamage: {1, ofMaster}, masterLoss: {1, ofMaster}, masterRestore: {1, ofMaster},
	absent: {1, absentMachine}, restore: {1, ofAllMasters}, refound: {1, ofAllMasters},
	survive: {1, drawSurvivor},
}

// draw makes the schedule of a configuration.
func draw(conf Config) Schedule {
	if exLonePowerLoss.applies(conf.has(withLone)) {
		return ofMachine(conf.dice(withLone), power)
	}
	out := slices.Concat(lostPaths(conf, faultsFor), lostHeads(conf, faultsFor), lostS3Gateways(conf))
	for _, name := range conf.Swarm {
		if x, ok := drawers[name]; ok {
			d := conf.dice(name)
			for range 1 + d.IntN(x.most) {
				out = append(out, x.draw(d, name)...)
			}
		}
	}
	if conf.has(withActions) {
		out = slices.DeleteFunc(out, func(f Fault) bool { return exActionsWithoutDamage.applies(f.destroys() || f.final()) })
		out = append(out, drawActions(conf.dice(withActions))...)
	}
	slices.SortStableFunc(out, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
	masters := 0
	return slices.DeleteFunc(out, func(f Fault) bool {
		if !f.destroys() || f.Disk > 0 {
			return false
		}
		// Damage of a master can stay unnoticed, so a second one could be a second failure.
		masters++
		return exOneDamagedMaster.applies(masters > 1)
	})
}

func ofMachine(d dice, kind string) Schedule {
	return Schedule{{At: d.at(), Kind: kind, Who: d.machine(), For: d.length()}}
}

func ofAnyProcess(d dice, kind string) Schedule {
	return Schedule{{At: d.at(), Kind: kind, Who: d.oneOf(d.machine(), d.machine(), d.client()), For: d.length()}}
}

func ofLink(d dice, kind string) Schedule {
	return Schedule{{At: d.at(), Kind: kind, Who: d.machine(), Arg: d.oneOf(d.machine(), d.machine(), d.client()), For: d.length()}}
}

func ofAll(d dice, kind string) Schedule { return Schedule{{At: d.at(), Kind: kind, For: d.length()}} }

func ofAllInTurn(d dice, kind string) Schedule {
	return Schedule{{At: d.at(), Kind: kind, For: d.between(0, 1500*time.Millisecond)}}
}

func ofDisk(d dice, kind string) Schedule {
	what := slices.DeleteFunc(sortedKeys(diskFaults), func(w string) bool { return w == stuck })
	return Schedule{{At: d.at(), Kind: kind, Who: d.machine(), Disk: d.IntN(2), Arg: d.oneOf(what...), For: d.length()}}
}

// stuckDisk draws a chunk disk that stalls until it is marked failed, or a leader that
// still talks but cannot store anything.
func stuckDisk(d dice, _ string) Schedule {
	if d.IntN(2) == 0 {
		return Schedule{{At: d.at(), Kind: onDisk, Who: leader, Arg: stuck, For: d.between(3*time.Second, 15*time.Second)}}
	}
	return Schedule{{At: d.at(), Kind: onDisk, Who: d.chunkserver(), Disk: 1, Arg: stuck, For: d.between(8*time.Second, 28*time.Second)}}
}

// deposedLeader draws a leader that clients reach and the other masters do not. It is the
// last to learn that another master leads.
func deposedLeader(d dice, kind string) Schedule {
	return Schedule{{At: d.at(), Kind: kind, Who: leader, For: d.between(500*time.Millisecond, 4500*time.Millisecond)}}
}

// killedClient draws a client that is killed. Half of the time a link was cut just before,
// so that requests of the dead client arrive when other clients hold its leases and locks.
func killedClient(d dice, _ string) Schedule {
	f := Fault{At: d.between(cutBefore, faultsFor), Kind: kill, Who: d.client(), For: d.between(200*time.Millisecond, 6*time.Second)}
	if d.IntN(2) == 0 {
		return Schedule{f}
	}
	return Schedule{{At: f.At - d.between(0, cutBefore), Kind: cut, Who: f.Who, Arg: d.machine(), For: d.between(3*time.Second, 9*time.Second)}, f}
}

func pausedClient(d dice, _ string) Schedule {
	return Schedule{{At: d.at(), Kind: pause, Who: d.client(), For: d.between(4*time.Second, 12*time.Second)}}
}

// pausedActiveHost draws a pause that outlasts a session. Most of them come before all other
// faults, because the standby can only take over while the cluster serves.
func pausedActiveHost(d dice, kind string) Schedule {
	if !d.conf.has("standby") {
		return nil
	}
	f := Fault{Kind: kind, For: d.between(5*time.Second, 8*time.Second)}
	if d.IntN(3) == 0 {
		f.At = d.at()
	}
	return Schedule{f}
}

func ofChunks(d dice, kind string) Schedule {
	return Schedule{d.damage(kind, d.chunkserver(), 1+d.IntN(d.conf.DisksEach))}
}

// badSectors draws damage of chunks that restarts no node.
func badSectors(d dice, _ string) Schedule {
	kind := d.oneOf(rot, rot, zero, zero, unreadable, unreadable, misdirect, vanish)
	return Schedule{{At: d.at(), Kind: kind, Who: d.chunkserver(), Disk: 1 + d.IntN(d.conf.DisksEach), Arg: whileRunning}}
}

// badSectorsInOutage draws an outage, and damage shortly before or during it. Half of the outages last
// longer than the short repair-after.
func badSectorsInOutage(d dice, name string) Schedule {
	outage := Fault{At: d.at(), Kind: d.oneOf(stop, kill, power, isolate), Who: d.chunkserver(), For: d.between(time.Second, 15*time.Second)}
	damage := badSectors(d, name)[0]
	damage.At = min(max(0, outage.At+d.between(-2*time.Second, outage.For/2)), faultsFor)
	return Schedule{damage, outage}
}

func ofMaster(d dice, name string) Schedule {
	kind := map[string]string{masterDamage: d.oneOf(rot, rot, zero, misdirect, stale, vanish), masterLoss: lose, masterRestore: rollback}[name]
	return Schedule{d.damage(kind, d.master(), 0)}
}

func (d dice) damage(kind, who string, disk int) Fault {
	f := Fault{At: d.at(), Kind: kind, Who: who, Disk: disk, Arg: d.oneOf(whileRunning, whileStopped, whileKilled, whileAllDown, whileAllDown), For: d.between(100*time.Millisecond, 3*time.Second)}
	if f.final() {
		f.At = faultsFor
	}
	return f
}

func absentMachine(d dice, kind string) Schedule {
	return Schedule{{At: faultsFor, Kind: kind, Who: d.chunkserver(), For: d.between(0, 2*time.Second)}}
}

func ofAllMasters(d dice, kind string) Schedule {
	return Schedule{{At: faultsFor, Kind: kind, For: d.between(4*time.Second, 8*time.Second)}}
}
