package placement

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The masters keep the schedule and the cursor of each group's scrub, so that both survive a restart
// and a change of primary. These records are not part of a View, because they change often.
//
// All times here are wall-clock times. A time in the future counts like one equally far in the past,
// so that a clock that was ahead cannot postpone a scrub.

// Defaults and limits of the automatic scrub.
const (
	ScrubEveryDefault     = 30 * 24 * time.Hour
	ScrubBandwidthDefault = 16 << 20
)

// ScrubSettings are the settings of the automatic scrub.
type ScrubSettings struct {
	Every     time.Duration // 0 if the scrub is switched off
	Bandwidth uint64        // bytes per second and disk
	Paused    bool
	Changed   int64 // when Every was last changed
}

func (s *ScrubSettings) Fields(c *wire.Codec) {
	key.Version(c, recordV1)
	wire.I64(c, &s.Every)
	wire.U64(c, &s.Bandwidth)
	wire.Bool(c, &s.Paused)
	wire.I64(c, &s.Changed)
}

// LoadScrubSettings returns the stored settings, or the defaults.
func LoadScrubSettings(tx Tx) (ScrubSettings, error) {
	s := ScrubSettings{Every: ScrubEveryDefault, Bandwidth: ScrubBandwidthDefault}
	_, err := key.Load(tx, key.ScrubSettings(), &s)
	return s, err
}

// SetScrub changes the settings.
func SetScrub(tx Tx, now int64, m *wire.SetScrub) error {
	invalid := func(why string) error { return fail("change the scrub settings", ashlar.Invalid, "", why) }
	switch {
	case m.Pause && m.Resume, m.Off && m.EveryMs != 0:
		return invalid("the request contradicts itself")
	case m.EveryMs != 0 && (m.EveryMs < uint64(wire.IntervalMin.Milliseconds()) || m.EveryMs > uint64(wire.IntervalMax.Milliseconds())):
		return invalid("the period must be between 1 second and 365 days")
	case m.Bandwidth != 0 && m.Bandwidth < wire.BandwidthMin:
		return invalid(fmt.Sprintf("the bandwidth must be at least %d KiB per second", wire.BandwidthMin>>10))
	}
	s, err := LoadScrubSettings(tx)
	if err != nil {
		return err
	}
	if every := time.Duration(m.EveryMs) * time.Millisecond; (m.Off || every != 0) && every != s.Every {
		s.Every, s.Changed = every, now
	}
	s.Bandwidth = cmp.Or(m.Bandwidth, s.Bandwidth)
	s.Paused = (s.Paused || m.Pause) && !m.Resume
	key.Store(tx, key.ScrubSettings(), &s)
	return nil
}

// groupScrub is the record of a group's scrubs.
type groupScrub struct {
	Group ashlar.PGID
	Since int64 // when the record was created
	Last  int64 // when the last scrub ended; 0 if none has
	// Missed lists the replicas that the last scrub did not cover completely. It may include surplusReplicas.
	Missed []missedScrub

	Pass    uint64          // number of the current or next scrub
	Cursor  wire.ChunkKey   // zero if that scrub has not begun
	Covered []ashlar.DiskID // the replicas that are verified up to Cursor
}

// missedScrub is a replica and the end of the last scrub that did cover it.
type missedScrub struct {
	Disk ashlar.DiskID
	Last int64
}

// surplusReplicas stands for the replicas that a group has lost since its last scrub, because its pool got
// fewer. No disk has the number 0.
var surplusReplicas = missedScrub{}

func (s *groupScrub) Fields(c *wire.Codec) {
	key.Version(c, recordV1)
	wire.U32(c, &s.Group)
	wire.I64(c, &s.Since)
	wire.I64(c, &s.Last)
	wire.List(c, &s.Missed, slotsMax, func(c *wire.Codec, m *missedScrub) {
		wire.U32(c, &m.Disk)
		wire.I64(c, &m.Last)
	})
	wire.U64(c, &s.Pass)
	s.Cursor.Fields(c)
	wire.U32s(c, &s.Covered, slotsMax)
}

func (s *groupScrub) begun() bool { return s.Cursor != wire.ChunkKey{} }

func (s *groupScrub) required() bool { return slices.Contains(s.Missed, surplusReplicas) }

// requireScrubs makes the groups of a pool due, and restarts their scrubs. No copy follows a lower number of
// replicas, so only a scrub shows whether a surplus replica has the last intact copy of a block (I-16).
func requireScrubs(tx Tx, pool uint32) error {
	groups, err := loadAll[Group](tx, key.KindGroup)
	for _, g := range groups {
		if g.Pool != pool {
			continue
		}
		var s groupScrub
		if ok, err := key.Load(tx, key.Scrub(g.ID), &s); err != nil {
			return err
		} else if !ok { // the group was created a moment ago
			continue
		}
		if !s.required() {
			s.Missed = append(s.Missed[:min(len(s.Missed), slotsMax-1)], surplusReplicas)
		}
		s.Pass, s.Cursor, s.Covered = s.Pass+1, wire.ChunkKey{}, nil
		key.Store(tx, key.Scrub(g.ID), &s)
	}
	return err
}

// ScrubRequired reports whether any group has not been scrubbed since its pool got fewer replicas.
func ScrubRequired(tx Tx) (bool, error) {
	records, err := loadAll[groupScrub](tx, key.KindScrub)
	return slices.ContainsFunc(records, (*groupScrub).required), err
}

// lastOn returns when the replica on a disk was last scrubbed. A replica that was created since has
// the group's time, because copying verifies every block.
func (s *groupScrub) lastOn(d ashlar.DiskID) int64 {
	for _, m := range s.Missed {
		if m.Disk == d {
			return m.Last
		}
	}
	return s.Last
}

func age(now, then int64) time.Duration { return time.Duration(now - then).Abs() }

// late returns for how long the group has been due. The result is negative if it is not due yet.
func (s *groupScrub) late(g *Group, every time.Duration, now int64) time.Duration {
	late := -every
	if s.required() {
		late = 0
	}
	for _, m := range g.Members {
		switch last := s.lastOn(m.Disk); {
		case m.State != ashlar.InSync:
		case last != 0:
			late = max(late, age(now, last)-every)
		default:
			// The first scrubs are spread over one period, which keeps the later ones apart too.
			// None falls into the first thirtieth, when an upgrade may still be in progress.
			delay := every - time.Duration(mix(uint64(g.ID))%uint64(every-every/30))
			late = max(late, age(now, s.Since)-delay)
		}
	}
	return late
}

// Unscheduled returns the groups that have no scrub record, and the deleted groups that have one.
func (v *View) Unscheduled(tx Tx) ([]ashlar.PGID, error) {
	records, err := loadAll[groupScrub](tx, key.KindScrub)
	var out []ashlar.PGID
	scheduled := make(map[ashlar.PGID]bool, len(records))
	for _, s := range records {
		if scheduled[s.Group] = true; v.Group(s.Group) == nil {
			out = append(out, s.Group)
		}
	}
	for _, g := range v.Groups {
		if !scheduled[g.ID] {
			out = append(out, g.ID)
		}
	}
	return out, err
}

// ScheduleScrubs creates the missing records of the given groups, and deletes those of deleted groups.
func ScheduleScrubs(tx Tx, now int64, groups []ashlar.PGID) {
	for _, id := range groups {
		_, scheduled := tx.Get(key.Scrub(id))
		switch _, exists := tx.Get(key.Group(id)); {
		case exists && !scheduled:
			key.Store(tx, key.Scrub(id), &groupScrub{Group: id, Since: now, Pass: 1})
		case scheduled && !exists:
			tx.Delete(key.Scrub(id))
		}
	}
}

// NextScrub chooses among the groups that a disk leads: first a scrub that has begun, then the group
// that has been due for the longest time. A group that is being resynchronized waits.
func (v *View) NextScrub(tx Tx, now int64, disk ashlar.DiskID) (*wire.ScrubTask, error) {
	task := &wire.ScrubTask{}
	set, err := LoadScrubSettings(tx)
	if err != nil || set.Every == 0 || set.Paused || v.Disks[disk] == nil {
		return task, err
	}
	latest := time.Duration(-1)
	for _, g := range v.GroupsOn(v.Disks[disk].Node) {
		if g.Members[g.Primary()].Disk != disk || g.Count(ashlar.Syncing) > 0 {
			continue
		}
		var s groupScrub
		ok, err := key.Load(tx, key.Scrub(g.ID), &s)
		if err != nil {
			return nil, err
		}
		if late := s.late(g, set.Every, now); ok && (s.begun() || late > latest) {
			latest, *task = late, wire.ScrubTask{Group: g.ID, Pass: s.Pass, From: s.Cursor, Bandwidth: set.Bandwidth}
		}
		if s.begun() {
			break
		}
	}
	return task, nil
}

// Scrubbed records a primary's progress. It ignores a report about a scrub that has ended.
func Scrubbed(tx Tx, now int64, m *wire.ReportScrub) error {
	g, ok, err := getGroup(tx, m.Group)
	if err != nil || !ok {
		return err
	}
	s := groupScrub{Group: g.ID, Since: now, Pass: 1}
	if _, err := key.Load(tx, key.Scrub(g.ID), &s); err != nil || m.Pass != 0 && m.Pass != s.Pass {
		return err
	}
	covered := slices.Clone(m.Verified)
	if m.Pass != 0 && s.begun() {
		covered = slices.DeleteFunc(covered, func(d ashlar.DiskID) bool { return !slices.Contains(s.Covered, d) })
	}
	s.Cursor, s.Covered = m.Next, covered
	if m.Done {
		var missed []missedScrub
		for _, member := range g.Members {
			if !slices.Contains(covered, member.Disk) {
				missed = append(missed, missedScrub{member.Disk, s.lastOn(member.Disk)})
			}
		}
		s = groupScrub{Group: g.ID, Since: s.Since, Last: now, Missed: missed, Pass: s.Pass + 1}
	}
	key.Store(tx, key.Scrub(g.ID), &s)
	return nil
}

// Scrubs is the state of the scrub in the whole cluster.
type Scrubs struct {
	ScrubSettings
	Due      int  // groups whose scrub is due or has begun
	Required bool // as in ScrubRequired
	Disks    map[ashlar.DiskID]DiskScrub
}

// DiskScrub is the state of the scrub of one disk.
type DiskScrub struct {
	// Last is the time since which all replicas on the disk have been scrubbed, or 0.
	Last int64
	// Overdue is set if an available replica has gone without a scrub for one and a half periods.
	Overdue bool

	unscrubbed int64 // Since of the oldest group that was never scrubbed on this disk
}

// Scrubs sums up the records.
func (v *View) Scrubs(tx Tx, now int64) (*Scrubs, error) {
	set, err := LoadScrubSettings(tx)
	if err != nil {
		return nil, err
	}
	records, err := loadAll[groupScrub](tx, key.KindScrub)
	if err != nil {
		return nil, err
	}
	out := &Scrubs{ScrubSettings: set, Disks: map[ashlar.DiskID]DiskScrub{}}
	// After a change of the period, the scrub gets half a period to catch up.
	warns := set.Every > 0 && age(now, set.Changed) > set.Every/2
	for _, s := range records {
		g := v.Group(s.Group)
		if g == nil {
			continue
		}
		if set.Every > 0 && (s.begun() || s.late(g, set.Every, now) >= 0) {
			out.Due++
		}
		out.Required = out.Required || s.required()
		_, available := v.Primary(g)
		for _, m := range g.Members {
			d, last := out.Disks[m.Disk], s.lastOn(m.Disk)
			if last == 0 {
				d.unscrubbed = min(s.Since, cmp.Or(d.unscrubbed, s.Since))
			} else {
				d.Last = min(last, cmp.Or(d.Last, last))
			}
			if warns && available && m.State == ashlar.InSync && age(now, cmp.Or(last, s.Since)) > set.Every*3/2 {
				d.Overdue = true
			}
			out.Disks[m.Disk] = d
		}
	}
	for id, d := range out.Disks {
		if d.unscrubbed != 0 && d.unscrubbed <= d.Last { // a group that was created later does not count
			d.Last = 0
			out.Disks[id] = d
		}
	}
	return out, nil
}
