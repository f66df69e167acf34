package master

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/bucket"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// collected is a transaction that reads a store and collects its writes.
type collected struct {
	readTx
	ops []kv.Op
}

func (c *collected) Set(k, v []byte) { c.ops = append(c.ops, kv.Op{Key: k, Value: v}) }
func (c *collected) Delete(k []byte) { c.ops = append(c.ops, kv.Op{Key: k, Delete: true}) }

func benchKey(n int) string { return fmt.Sprintf("object-%08d", n) }

// fillBucket creates a bucket with objects in the given order, and returns a session. The writer
// "versioned" uploads each key twice.
func fillBucket(b *testing.B, store *kv.Store, order []int, writer string) ashlar.SessionID {
	must := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	under := &collected{readTx: readTx{store: store}}
	tx := key.NewBuffer(under)
	env := &namespace.Env{Opens: metatest.Opens{}, Placer: metatest.Groups(64)}
	do := func(body wire.Message) wire.Message {
		env.Now = time.Now().UnixNano()
		reply, _, _, err := meta.Namespace.Evaluate(tx, env, &namespace.Call{Cred: &root, Body: body})
		must(err)
		return reply
	}
	key.StoreNumber(tx, key.PoolName(namespace.DefaultPool), uint32(1))
	s, _, err := session.Make(tx, 0, &session.Request{Incarnation: 1})
	must(err)
	dir := do(&wire.SetVolume{Name: "vol"}).(*wire.VolumeReply).Root
	var settings wire.BucketSettings
	if writer == "versioned" {
		settings.Versioning, order = wire.VersioningEnabled, slices.Concat(order, order)
	}
	do(&wire.CreateBucket{BucketRef: testBucket, Volume: "vol", Settings: settings})
	for done, n := range order {
		var create wire.Message = &wire.PutObject{BucketRef: testBucket, Key: benchKey(n), Info: wire.ObjectInfo{
			ETag:     fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64()),
			Checksum: wire.Checksum{Algorithm: "CRC32", Type: "FULL_OBJECT", Value: fmt.Sprintf("%08x", rand.Uint32())},
			Headers:  []wire.Pair{{Name: "content-type", Value: "application/octet-stream"}},
		}}
		if writer == "mount" {
			create = &wire.Make{Parent: dir, Name: benchKey(n), Type: ashlar.TypeFile, Mode: 0o644}
		}
		do(create)
		if done%500 == 0 || done == len(order)-1 {
			for more := true; more; {
				more, err = bucket.Backfill(tx, 256)
				must(err)
			}
			tx.Flush()
			must(store.Apply(under.ops, store.Applied()+1))
			under.ops = nil
		}
	}
	_, err = store.Checkpoint(b.TempDir() + "/checkpoint") // flushes, so that a small bucket is read from tables too
	must(err)
	return s.ID
}

func cpuTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // it fails only for wrong arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkListObjects measures the leader's CPU time for a page of 1,000 keys at a random place
// in one directory, with the default cache of the store. Filling the largest bucket takes a minute.
func BenchmarkListObjects(b *testing.B) {
	for _, writer := range []string{"s3", "versioned", "mount"} {
		for _, created := range []string{"sorted", "random"} {
			for _, objects := range []int{10_000, 1_000_000} {
				b.Run(fmt.Sprintf("%s/%s/%d", writer, created, objects), func(b *testing.B) {
					order := rand.Perm(objects)
					if created == "sorted" {
						slices.Sort(order)
					}
					benchmarkPages(b, order, writer)
				})
			}
		}
	}
}

// benchmarkPages reports the CPU time of a page of current objects, and of a page of versions.
func benchmarkPages(b *testing.B, order []int, writer string) {
	store, err := kv.Open(kv.Options{Dir: b.TempDir()})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = store.Close() })
	l := newLeaderCore(&Master{store: store, clk: clock.Real, ctx: b.Context(), cfg: Config{recovery: newRecovery(), wrapReader: func(r reader) reader { return r }}}, 1)
	id := fillBucket(b, store, order, writer)
	page := func(m wire.ListObjects) time.Duration {
		began := cpuTime()
		m.BucketRef, m.After, m.Limit = testBucket, benchKey(rand.IntN(len(order)-wire.ObjectPageMax)), wire.ObjectPageMax
		r, _, err := l.readSnapshot(&wire.Operation{Session: id, Body: &m})
		if err != nil || len(r.(*wire.ObjectPage).Objects) != wire.ObjectPageMax {
			b.Fatal("short page: ", err)
		}
		return cpuTime() - began
	}
	for range 100 { // warms the cache while the compactions end
		page(wire.ListObjects{Brief: true})
	}
	var current, versions time.Duration
	for b.Loop() {
		current += page(wire.ListObjects{Brief: true})
		versions += page(wire.ListObjects{Of: wire.ListVersions, Brief: true})
	}
	b.ReportMetric(current.Seconds()*1000/float64(b.N), "cpu-ms/page")
	b.ReportMetric(versions.Seconds()*1000/float64(b.N), "cpu-ms/version-page")
}
