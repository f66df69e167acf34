package activity

import (
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
)

// reportedMax is how many clients a node tells of, the busiest.
const reportedMax = 256

// sample is what a node has counted until some moment.
type sample struct {
	at       clock.Time
	services [meter.Services]meter.Counts
	disks    map[string]meter.Counts
	clients  map[meter.Who]meter.Counts
	totals   row
}

// take reads all but the clients.
func take(m *meter.Node, now clock.Time) *sample {
	s := &sample{at: now, disks: map[string]meter.Counts{}}
	for i := range s.services {
		s.services[i] = m.Services[i].Counts()
	}
	t := &s.totals
	moved := func(c meter.Counts, read, written int) {
		t[read] += float64(c[meter.Read].Bytes)
		t[written] += float64(c[meter.Write].Bytes)
	}
	timed := func(c meter.Count, requests, took int) {
		t[requests] += float64(c.Requests)
		t[took] += c.Seconds
	}
	data, iscsi, nfs := s.services[meter.Data], s.services[meter.ISCSI], s.services[meter.NFS]
	moved(data, dataReadBytes, dataWriteBytes)
	timed(data[meter.Read], dataReads, dataReadTime)
	timed(data[meter.Write], dataWrites, dataWriteTime)
	moved(iscsi, iscsiReadBytes, iscsiWriteBytes)
	timed(iscsi.Sum(), iscsiRequests, iscsiTime)
	moved(nfs, nfsReadBytes, nfsWriteBytes)
	timed(nfs.Sum(), nfsRequests, nfsTime)
	moved(s.services[meter.S3], s3ReadBytes, s3WriteBytes)
	timed(m.Commits.Count(), commits, commitTime)
	for path, d := range m.Disks() {
		c := d.Counts()
		s.disks[path] = c
		moved(c, diskReadBytes, diskWriteBytes)
		timed(c[meter.Sync], diskSyncs, diskSyncTime)
		total := d.Total.Load()
		t[capacityBytes] += float64(total)
		t[usedBytes] += float64(total - min(d.Free.Load(), total))
	}
	t[operations] = float64(s.services[meter.Metadata].Sum().Requests)
	t[repairBytes] = float64(m.Repaired.Load())
	t[cpuTime], t[memoryBytes] = processorTime().Seconds(), float64(resident())
	return s
}

// resident returns the bytes that the process has in memory (proc_pid_statm(5)), 0 without /proc.
func resident() uint64 {
	var size, pages uint64
	if b, err := os.ReadFile("/proc/self/statm"); err == nil {
		_, _ = fmt.Sscan(string(b), &size, &pages)
	}
	return pages * uint64(os.Getpagesize())
}

// seconds returns how long ago an earlier sample was taken, never 0.
func (s *sample) seconds(before *sample) float64 { return max(s.at.Sub(before.at), 1).Seconds() }

// means returns the row of a history for the time since an earlier sample.
func (s *sample) means(before *sample) row {
	out := s.totals
	for c := range out {
		if !isLevel(c) {
			out[c] = max(out[c]-before.totals[c], 0) / s.seconds(before)
		}
	}
	return out
}

// report tells what was done since an earlier sample.
func (s *sample) report(before *sample) *report {
	seconds, means := s.seconds(before), s.means(before)
	of := func(v meter.Service) Rates { return rates(s.services[v], before.services[v], seconds) }
	r := &report{Load: Load{
		Data: of(meter.Data), Metadata: of(meter.Metadata), ISCSI: of(meter.ISCSI), NFS: of(meter.NFS), S3: of(meter.S3),
		Repair: means[repairBytes], CPU: means[cpuTime], Memory: uint64(means[memoryBytes]),
	}}
	for _, path := range slices.Sorted(maps.Keys(s.disks)) {
		r.Disks = append(r.Disks, Disk{Path: path, Rates: rates(s.disks[path], before.disks[path], seconds)})
	}
	for who, c := range s.clients {
		r.Clients = append(r.Clients, Client{
			Protocol: who.Protocol, Name: who.Called(), Uses: who.Uses,
			Rates: rates(c, before.clients[who], seconds), Read: c[meter.Read].Bytes, Written: c[meter.Write].Bytes,
		})
	}
	slices.SortFunc(r.Clients, busiestFirst)
	r.Clients = r.Clients[:min(len(r.Clients), reportedMax)]
	return r
}

func rates(now, before meter.Counts, seconds float64) Rates {
	per := func(now, before uint64) float64 { return float64(now-min(before, now)) / seconds }
	requests := func(op meter.Op) float64 { return per(now[op].Requests, before[op].Requests) }
	bytes := func(op meter.Op) float64 { return per(now[op].Bytes, before[op].Bytes) }
	all, was := now.Sum(), before.Sum()
	r := Rates{
		Reads: requests(meter.Read), Writes: requests(meter.Write), Others: requests(meter.Sync) + requests(meter.Other),
		Errors: per(all.Errors, was.Errors), ReadBytes: bytes(meter.Read), WriteBytes: bytes(meter.Write),
	}
	if all.Requests > was.Requests {
		r.Latency = max(all.Seconds-was.Seconds, 0) / float64(all.Requests-was.Requests)
	}
	return r
}
