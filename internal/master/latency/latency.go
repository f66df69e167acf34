// Package latency finds disks and network links that are much slower than their peers.
//
// It compares the figures that chunkservers report, and knows no absolute standard of speed. A
// cluster that is slow or busy everywhere therefore has no culprit. The package uses no clock and
// no locks: the caller passes in the time, and serializes its calls.
package latency

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// slowFactor is how many times slower than its peers a subject must be to become slow. It
	// remains slow down to recoveredFactor.
	slowFactor      = 5
	recoveredFactor = 3
	// ConfirmTime is how long a subject must be slower than its peers before it is reported.
	ConfirmTime = 10 * time.Second
	// RecoveryTime is how long a slow subject must be fast before it counts as recovered.
	RecoveryTime = 30 * time.Second
	// ReadRecoveryTime replaces RecoveryTime for a disk that is slow only at reading. Such a disk
	// serves no reads once it is no primary, so it would always seem to recover at once.
	ReadRecoveryTime = 10 * time.Minute

	// VerySlowTime is how long the synced writes of a very slow disk, or the round trips of a very slow
	// node, have taken verySlowFloor, and verySlowFactor times as long as on its peers, in every comparison.
	VerySlowTime   = 2 * time.Minute
	verySlowFactor = 10
	verySlowFloor  = 100 * time.Millisecond
)

// Subject is something that can be slow: a disk, all links of a node, or the link between two nodes.
type Subject struct {
	Disk       ashlar.DiskID
	Node, Peer string // Peer is set only for one link, and sorts after Node
}

func (s Subject) compare(t Subject) int {
	return cmp.Or(cmp.Compare(s.Disk, t.Disk), cmp.Compare(s.Node, t.Node), cmp.Compare(s.Peer, t.Peer))
}

// Finding is a slow subject, with its figures from when it was last seen to be slow. They are
// 0 for a restored subject that has not been seen to be slow again.
type Finding struct {
	Subject
	Latency time.Duration
	Typical time.Duration // the median of its peers
	Reads   bool          // the disk is slow at reading, but not at writing
}

// Figures compares the subject with its peers, in words.
func (f Finding) Figures() string {
	what, peers := "a round trip", "between other nodes"
	if f.Disk != 0 {
		what, peers = "a synced write", "on similar disks"
	}
	if f.Reads {
		what = "a read"
	}
	return fmt.Sprintf("%s takes %.1f ms, compared with %.1f ms %s", what, f.Latency.Seconds()*1000, f.Typical.Seconds()*1000, peers)
}

// state is the history of a subject that is slow, or may turn out to be.
type state struct {
	Finding
	first, last clock.Time // when it was seen to be slow
	confirmed   bool
}

// Detector turns measurements into findings, with hysteresis. The zero value is ready.
type Detector struct {
	states        map[Subject]*state
	verySlowSince map[Subject]clock.Time
}

// Restore marks a subject as slow that an earlier leader has found.
func (d *Detector) Restore(now clock.Time, s Subject) {
	d.see(now, Finding{Subject: s}).confirmed = true
}

// Update takes the current figures of all disks and links.
func (d *Detector) Update(now clock.Time, disks []Disk, links Links) {
	slow := slices.Concat(d.slowDisks(disks), d.slowLinks(links))
	d.trackVerySlow(now, disks, slow)
	for _, f := range slow {
		s := d.see(now, f)
		s.confirmed = s.confirmed || now.Sub(s.first) >= ConfirmTime
	}
	for subject, s := range d.states {
		recovery := RecoveryTime
		if s.Reads {
			recovery = ReadRecoveryTime
		}
		if fast := now.Sub(s.last); fast >= recovery || fast > 0 && !s.confirmed {
			delete(d.states, subject)
		}
	}
}

func (d *Detector) see(now clock.Time, f Finding) *state {
	s := d.states[f.Subject]
	if s == nil {
		if d.states == nil {
			d.states = map[Subject]*state{}
		}
		s = &state{first: now}
		d.states[f.Subject] = s
	}
	s.Finding, s.last = f, now
	return s
}

// Findings returns the slow subjects, in order.
func (d *Detector) Findings() (out []Finding) {
	for _, s := range d.states {
		if s.confirmed {
			out = append(out, s.Finding)
		}
	}
	slices.SortFunc(out, func(a, b Finding) int { return a.compare(b.Subject) })
	return out
}

func (d *Detector) isSlow(subject Subject) bool {
	s := d.states[subject]
	return s != nil && s.confirmed
}

// exceeds reports whether a subject is much slower than its peers. A latency below floor
// does too little harm to be reported.
func (d *Detector) exceeds(f Finding, floor time.Duration) bool {
	if d.isSlow(f.Subject) {
		return f.Latency >= floor*recoveredFactor/slowFactor && f.Latency/recoveredFactor >= f.Typical
	}
	return f.Latency >= floor && f.Latency/slowFactor >= f.Typical
}

// median returns the upper median, so a subject is slow only compared with most of its peers.
// It sorts all, which must not be empty.
func median(all []time.Duration) time.Duration {
	slices.Sort(all)
	return all[len(all)/2]
}

// trackVerySlow notes since when disks and nodes have exceeded the thresholds for being very slow.
func (d *Detector) trackVerySlow(now clock.Time, disks []Disk, slow []Finding) {
	before := d.verySlowSince
	d.verySlowSince = map[Subject]clock.Time{}
	for _, f := range slow {
		delay := f.Latency // of each write
		if f.Disk != 0 {
			delay = disks[slices.IndexFunc(disks, func(o Disk) bool { return o.Disk == f.Disk })].Sync
		}
		if f.Peer != "" || delay < verySlowFloor || delay/verySlowFactor < f.Typical {
			continue
		}
		since, ok := before[f.Subject]
		if !ok {
			since = now
		}
		d.verySlowSince[f.Subject] = since
	}
}

// VerySlow returns the very slow nodes and disks, in order.
func (d *Detector) VerySlow(now clock.Time) []Finding {
	return slices.DeleteFunc(d.Findings(), func(f Finding) bool {
		since, ok := d.verySlowSince[f.Subject]
		return !ok || now.Sub(since) < VerySlowTime
	})
}

// RestartVerySlow discards the time for which disks and nodes have been very slow.
func (d *Detector) RestartVerySlow() { clear(d.verySlowSince) }
