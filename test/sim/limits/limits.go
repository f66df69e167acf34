package limits

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"time"
)

// Limit is a constant of the product and the range of small values for it.
type Limit struct {
	Package     string // directory below internal/
	Name        string
	Type        string // of the variable that replaces the constant
	Least, Most int64
}

const (
	duration = "time.Duration"
	second   = int64(time.Second)
)

// All lists the limits. The product must be correct with any value in each range.
var All = []Limit{
	{"chunkserver", "agingDefault", duration, 2 * second, 20 * second},
	{"chunkserver", "backlogLayerChunks", "int", 1, 3},
	{"chunkserver", "changesMax", "int", 1, 8},
	{"chunkserver", "layerFanout", "int", 2, 3},
	{"chunkserver", "auditDefault", duration, second / 4, second},
	{"chunkserver", "listPage", "int", 2, 8},
	{"chunkserver", "mergeDownUnit", "uint64", 4 << 10, 64 << 10},
	{"chunkserver", "renewAfter", duration, second, 10 * second},
	{"chunkserver", "stallCalm", duration, second, 20 * second},
	{"chunkserver", "removalTime", duration, 0, 0},
	{"chunkserver", "syncEvery", "int", 4 << 10, 64 << 10},
	{"chunkserver/chunkstore", "HandlesDefault", "int", 2, 16},
	{"chunkserver/chunkstore", "catalogLogMax", "int64", 1 << 10, 8 << 10},
	{"chunkserver/chunkstore", "checkpointMax", "int", 8, 32},
	{"chunkserver/chunkstore", "deletionsMax", "uint64", 1, 16},
	{"chunkserver/chunkstore", "groupsLogMax", "int64", 1 << 10, 8 << 10},
	{"chunkserver/chunkstore", "growthBurst", "int", 1, 4},
	{"chunkserver/chunkstore", "holeCacheMax", "int", 256, 4 << 10},
	{"chunkserver/chunkstore", "layerBlockMax", "int", 2, 8},
	{"chunkserver/chunkstore", "marksLogMax", "int64", 1 << 10, 8 << 10},
	{"chunkserver/chunkstore", "metaPagesMax", "int64", 2, 16},
	{"chunkserver/chunkstore", "recentExtentsMax", "int", 1, 8},
	{"chunkserver/chunkstore", "removalBatchMin", "int", 1, 2},
	{"chunkserver/chunkstore", "rotMax", "int64", 1, 8},
	{"chunkserver/chunkstore", "scanPage", "int", 2, 8},
	{"chunkserver/chunkstore", "syncAllFrom", "int", 1, 2},
	{"chunkserver/chunkstore", "tablesScrubFirst", duration, second, 10 * second},
	{"chunkserver/chunkstore", "unsyncedMax", "int", 1, 16},
	{"gateway/s3", "clientTimeout", duration, second, 10 * second},
	{"gateway/s3", "clusterTimeout", duration, second, 10 * second},
	{"gateway/s3", "idleTimeout", duration, second / 2, 5 * second},
	{"gateway/s3", "partSizeMin", "uint64", 1 << 10, 4 << 10},
	{"gateway/s3", "sessionTimeout", duration, second / 2, 5 * second},
	{"master/consensus/wal", "SegmentDefault", "int64", 64 << 10, 256 << 10},
	{"volume/bucket", "openAttemptsMax", "int", 1, 2},
	{"volume/bucket", "pieceSize", "uint64", 2 << 10, 16 << 10},
	{"volume/bucket", "slotWait", duration, second / 100, second / 10},
	{"volume/bucket", "transferPieces", "int", 1, 2},
	{"volume/file", "WriteBehindMax", "int", 1, 4},
	{"volume/file", "UnsyncedMax", "int", 1, 4},
	{"volume/file", "UnreportedMax", "int", 1, 4},
	{"volume/file/metacache", "LeasesMax", "int", 16, 64},
	{"volume/file/metacache", "NamesMax", "int", 8, 64},
	{"volume/file/metacache", "lostMax", "int", 1, 4},
	{"volume/file/metacache", "outdatedGrantsMax", "int", 1, 8},
	{"wire/backupfile", "segmentSize", "int64", 16 << 10, 64 << 10},
	{"master", "OrphanGraceDefault", duration, 2 * second, 20 * second},
	{"master", "TicketTime", duration, 10 * second, 20 * second},
	{"master", "batchMax", "int", 1, 4},
	{"master/feature/reclaim", "basesEvery", duration, second, 10 * second},
	{"master/feature/reclaim", "smallLayer", "uint64", 0, 0},
	{"master/feature/reclaim", "deleteStepMax", "int", 1, 4},
	{"master/feature/reclaim", "PageSize", "int", 1, 4},
	{"master/feature/reclaim", "recentMax", "int", 1, 4},
	{"master/feature/records", "recentMax", "int", 1, 4},
	{"master/feature/volume", "eraseBatch", "int", 1, 4},
	{"master", "reapMax", "int", 1, 4},
	{"master", "releaseMax", "int", 1, 4},
	{"master", "disconnectedMax", "int", 1, 4},
	{"master/meta/lock", "doneMax", "int", 1, 8},
	{"master/meta/placement", "CalmTime", duration, second, 10 * second},
	{"master/meta/placement", "DamagedMax", "uint64", 1, 2},
	{"master/meta/placement", "HoldTime", duration, 2 * second, 20 * second},
	{"master/meta/placement", "segmentBytesMax", "uint64", 64 << 10, 512 << 10},
	{"master/meta/placement", "largeDisk", "uint64", 1 << 39, 1 << 44},
}

// String returns the package and name.
func (l Limit) String() string { return l.Package + "." + l.Name }

// setters holds, by Limit.String, the functions that set the variables.
var setters = map[string]func(int64){}

// Bind registers the variable of a limit. The overlay calls it during initialization.
func Bind[T ~int | ~int64 | ~uint64](name string, v *T) {
	setters[name] = func(n int64) { *v = T(n) }
}

// Values maps Limit.String to a small value.
type Values map[string]int64

// Draw picks about half of the limits and a value for each. Adding a limit to All does
// not change the draw of the others.
func Draw(seed uint64) Values {
	out := Values{}
	for _, l := range All {
		h := fnv.New64a()
		_, _ = h.Write([]byte(l.String())) // a hash never fails
		if rng := rand.New(rand.NewPCG(seed, h.Sum64())); rng.IntN(2) == 0 {
			out[l.String()] = l.Least + rng.Int64N(l.Most-l.Least+1)
		}
	}
	return out
}

// Set changes the product's variables. It must be called before any of the product runs.
func (v Values) Set() error {
	for name, n := range v {
		set := setters[name]
		if set == nil {
			return fmt.Errorf("cannot shrink %s: build with scripts/sim.sh, which makes it a variable", name)
		}
		set(n)
	}
	return nil
}
