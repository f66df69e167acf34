package sim

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/test/sim/limits"
)

// Swarm testing: each seed draws every feature and every kind of fault independently. Any
// few of them meet in some runs, and none crowds out the others in all runs.

// Features that are not workloads of clients. The workloads are listed in client.go.
const (
	withDurable        = "durable"         // every block write is synced before it is acknowledged
	withGateways       = "gateways"        // iSCSI gateways, initiators and floating addresses
	withNFS            = "nfs"             // NFS clients, and gateways for them
	withNFSCache       = "nfs-cache"       // these also check what their caches would rely on
	withNFSDelegations = "nfs-delegations" // they have back channels, and read from their caches
	withNFS3           = "nfs3"            // one of them speaks NFS 3
	withNFSSilence     = "nfs-silence"     // two more hold locks and let their leases expire
	withS3             = "s3"              // S3 clients, gateways for them, and mounts that use the same files
	withLimits         = "limits"          // small tables and short timeouts (package limits)
	withDiskPower      = "disk-power"      // a power failure kills the process and resets the disks, but the kernel keeps running
	withLone           = "lone"            // the only fault is one power failure of one machine
)

// Groups of faults that are drawn together.
const (
	clientKills   = "client-kill"
	clientPauses  = "client-pause" // longer than a session lasts
	stuckDisks    = "stuck"
	decay         = "decay" // repeated damage of chunks
	decayInOutage = "decay-in-outage"
	masterDamage  = "master-damage"
	masterLoss    = "master-lose"
	masterRestore = "master-rollback"
)

// percent is the share of runs that have each feature or fault.
var percent = map[string]int{
	withDurable: 35, withGateways: 30, withNFS: 22, withNFSCache: 60, withS3: 30, withLimits: 50, withLone: 5, withDiskPower: 25,
	withNFSDelegations: 60, withNFS3: 70, withNFSSilence: 40, withPublished: 60,
	withCertificates: 40, withTrustRotation: 70, withCatalog: 35, withImageGroups: 20, withTrash: 40,
	withScrub: 35, withLoss: 12, withBackups: 40, withoutArchive: 20, withActions: 20, withHardDisks: 20,

	"blocks": 50, "names": 35, "locks": 30, "image": 40, "files": 55, "clones": 50, "leased": 30, "own": 25, "documents": 35,
	"file-locks": 25, "unmount": 40, "trees": 30, "idle-image": 40, "standby": 40, "private": 35,
	withMerges: 35, withChurn: 30, withInodes: 50, withQuotaMoves: 20, withLarge: 20, withSmallFiles: 35, withStreams: 15,
	withVolumeSnapshots: 35, withRollbacks: 20,
	withTier: 40, withPools: 35, withOwnerQuotas: 35, withDeadMounts: 25,
	withBackupJobs: 15, withSchedules: 15, withNBD: 35, withHandover: 30, withRotation: 40,

	kill: 60, pause: 50, power: 35, dark: 20, darkAfter: 20, cut: 40, deaf: 40, isolate: 40, alone: 30, slow: 25, lossy: 25, reset: 35, onDisk: 40,
	setting: 25, drain: 30, stop: 35, rolling: 20, shutdown: 20, clientKills: 45, clientPauses: 40, failover: 50, stuckDisks: 25,
	shareRack: 15, crawl: 12,

	rot: 15, zero: 20, misdirect: 15, stale: 15, vanish: 20, lose: 12, rollback: 20, masterDamage: 20, masterLoss: 8, masterRestore: 8,
	unreadable: 20, journals: 12, decay: 25, decayInOutage: 25, absent: 15, restore: 10, refound: 10, survive: 10,
}

// Force overrides the draw of a seed. Both fields are lists of features and faults, separated
// by commas. Without may be "all": everything that With does not name.
type Force struct{ With, Without string }

// newRand returns a generator that depends on a seed and a purpose, and on no other draw.
func newRand(seed uint64, purpose string) *rand.Rand {
	h := fnv.New64a()
	_, _ = h.Write([]byte(purpose)) // a hash never fails
	return rand.New(rand.NewPCG(seed, h.Sum64()))
}

// drawSwarm returns the sorted features and faults of a seed.
func drawSwarm(seed uint64, force Force) (out []string, err error) {
	comma := func(r rune) bool { return r == ',' }
	with, without := strings.FieldsFunc(force.With, comma), strings.FieldsFunc(force.Without, comma)
	all := sortedKeys(percent)
	if force.Without == "all" {
		without = all
	}
	for _, name := range slices.Concat(with, without) {
		if !slices.Contains(all, name) {
			return nil, fmt.Errorf("no feature or fault %q; there are %s", name, strings.Join(all, ", "))
		}
	}
	for _, name := range all {
		if slices.Contains(with, name) || !slices.Contains(without, name) && newRand(seed, name).IntN(100) < percent[name] {
			out = append(out, name)
		}
	}
	return out, nil
}

// Shape draws the configuration of a seed.
func Shape(seed uint64, force Force) (Config, error) {
	swarm, err := drawSwarm(seed, force)
	rng := newRand(seed, "shape")
	conf := Config{
		Seed: seed, Swarm: swarm, Masters: 3 + 2*(rng.IntN(5)/4), Chunkservers: 3 + rng.IntN(4), DisksEach: 1 + rng.IntN(4)/3,
		Clients: 2 + rng.IntN(2), Replicas: 2 + rng.IntN(4)/3, LogBytes: []int64{48 << 10, 256 << 10, 64 << 20}[rng.IntN(3)],
		RepairAfter: []time.Duration{5 * time.Second, time.Hour}[rng.IntN(2)], NoProofOfDeath: rng.IntN(5) == 0,
		SyncOneIn: []int{3, 12, 60}[rng.IntN(3)],
	}
	if conf.has(withGateways) || conf.has(withNFS) || conf.has(withS3) {
		conf.Gateways, conf.Apart = 2+rng.IntN(2), rng.IntN(2) == 0
	}
	if conf.has(withGateways) {
		conf.Initiators = 2
	}
	if conf.has(withNFS) {
		conf.Mounters = serverAddresses + 1
	}
	if conf.has(withLimits) || conf.has("idle-image") {
		conf.Tables.TombstonesKept = 1 // only their age protects the other tombstones
	}
	if conf.has(withLimits) {
		conf.shrink(newRand(seed, withLimits+" values"))
	}
	if conf.has(withHardDisks) {
		conf.HardDisk = drawHardDisk(seed)
	}
	if conf.has(withS3) {
		conf.shrinkS3()
	}
	if conf.has(withLarge) {
		conf.shrinkSegments()
	}
	if conf.has(withTier) {
		conf.shrinkTier()
	}
	return conf, err
}

// shrink draws small limits.
func (conf *Config) shrink(rng *rand.Rand) {
	const delayMax = 20 * time.Second // of a request on its way
	conf.Limits = limits.Draw(conf.Seed)
	if rng.IntN(4) > 0 {
		conf.ObjectLifetime = time.Second << rng.IntN(4)
		conf.Tables.TombstoneAge, conf.Tables.TombstonesMax = conf.ObjectLifetime+delayMax, 8<<rng.IntN(3)
	}
	if rng.IntN(2) == 0 {
		conf.Tables.DeletedAge, conf.Tables.DeletedMax = delayMax, 8<<rng.IntN(3)
	}
	if rng.IntN(2) == 0 {
		conf.Tables.Results, conf.Tables.Sessions = 4<<rng.IntN(4), 4<<rng.IntN(3)
	}
}

// has reports whether the run has a feature or kind of fault.
func (conf *Config) has(name string) bool { return slices.Contains(conf.Swarm, name) }

// syncs decides whether a block write is synced before it is acknowledged.
func (conf *Config) syncs(rng *rand.Rand) bool {
	return conf.has(withDurable) || rng.IntN(conf.SyncOneIn) == 0
}
