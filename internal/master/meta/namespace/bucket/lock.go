package bucket

import (
	"cmp"
	"encoding/json"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// checkLock refuses a lock that the bucket does not allow or that is malformed.
func (b *bucketOp) checkLock(l wire.ObjectLock) error {
	switch {
	case l == wire.ObjectLock{}:
		return nil
	case !b.Settings.ObjectLock:
		return b.ns.Reject(ashlar.Unsupported, "object lock is not enabled for the bucket")
	case l.Mode > wire.Compliance || l.LegalHold > wire.LegalHoldOff || l.Mode == wire.NoRetention && l.Until != 0:
		return b.ns.Reject(ashlar.Invalid, "the retention mode or legal hold status is unknown, or a retention date was given without a mode")
	case l.Mode != wire.NoRetention && l.Until <= b.lockTime:
		return b.ns.Reject(ashlar.Invalid, "the end of the retention period is in the past")
	}
	return nil
}

// retentionDaysMax returns the longest retention period that the administrator allows.
func retentionDaysMax(o *namespace.Op) uint32 {
	var d key.DocumentRecord
	var limit wire.RetentionLimit
	ok, err := key.Load(o.Tx, key.Document(wire.RetentionDocument), &d)
	if ok && json.Unmarshal(d.Value, &limit) != nil {
		err = o.Reject(ashlar.Corrupt, "the maximum retention is unreadable")
	}
	o.Damage = cmp.Or(o.Damage, err)
	return min(cmp.Or(limit.Days, wire.RetentionDaysMax), wire.RetentionDaysMax)
}

func retentionTooLong(o *namespace.Op) error {
	return o.Reject(ashlar.Invalid, fmt.Sprintf("the retention period exceeds the cluster's maximum of %d days; see `ashlar bucket retention`", retentionDaysMax(o)))
}

// latestUntil returns the end of the longest retention period that can begin now.
func (b *bucketOp) latestUntil() int64 {
	return retentionEnd(b.lockTime, retentionDaysMax(b.ns))
}

// retentionEnd returns the end of a retention period, with a margin for the clock of the client.
func retentionEnd(start int64, days uint32) int64 {
	return start + int64(days)*int64(24*time.Hour) + int64(15*time.Minute)
}

// checkNewLock is checkLock for a new version.
func (b *bucketOp) checkNewLock(l wire.ObjectLock) error {
	return cmp.Or(b.checkLock(l), b.checkPeriod(l))
}

// checkPeriod refuses a retention period that exceeds the maximum.
func (b *bucketOp) checkPeriod(l wire.ObjectLock) error {
	if l.Until == 0 || l.Until <= b.latestUntil() {
		return nil
	}
	return retentionTooLong(b.ns)
}

// newLock returns the lock of a new version. Its retention is the default of the bucket if the
// request names none.
func (b *bucketOp) newLock(l wire.ObjectLock) wire.ObjectLock {
	if s := &b.Settings; l.Mode == wire.NoRetention && s.DefaultMode != wire.NoRetention {
		l.Mode, l.Until = s.DefaultMode, time.Unix(0, b.lockTime).UTC().AddDate(int(s.DefaultYears), 0, int(s.DefaultDays)).UnixNano()
		l.Until = min(l.Until, b.latestUntil()) // the maximum may have been lowered while the default was set
	}
	return l
}

// deadline converts the end of a retention period to the clock of Env.Uptime.
func (b *bucketOp) deadline(l wire.ObjectLock) int64 {
	if l.Mode == wire.NoRetention {
		return 0
	}
	return b.ns.Env.Uptime + (l.Until - b.lockTime)
}

// storeLock stores a protection record with a new lock. The caller writes the inode.
func (b *bucketOp) storeLock(i *namespace.Inode, h namespace.Protection) {
	h.LockedIn, h.Frozen = b.Root, h.Frozen && !protects(h.Lock)
	b.ns.SetProtection(i, h)
	if protects(h.Lock) {
		i.Attr.Flags |= ashlar.WriteOnce
	}
	if h.Lock.Mode != wire.NoRetention {
		SetUptime(b.ns.Tx, b.ns.Env.Uptime)
	}
}

func protects(l wire.ObjectLock) bool {
	return l.Mode != wire.NoRetention || l.LegalHold == wire.LegalHoldOn
}

// changeLock changes the retention or the legal hold of a version. The caller writes the inode.
func (b *bucketOp) changeLock(s *slot, v *version, m *wire.SetObject) error {
	if !b.Settings.ObjectLock {
		return b.ns.Reject(ashlar.Unsupported, "object lock is not enabled for the bucket")
	}
	if err := b.checkLock(m.Lock); err != nil {
		return err
	}
	h, err := b.changedProtection(b.ns.ProtectionOf(v.inode), m)
	if err != nil {
		return err
	}
	if v.at == inFolder {
		if !protects(h.Lock) {
			return nil
		}
		return b.lockFolder(s, v, h)
	}
	if protects(h.Lock) && (h.Frozen || !v.inode.Attr.IsWriteOnce()) {
		if err := b.ns.RevokeGrants(v.inode); err != nil {
			return err
		}
	}
	b.storeLock(v.inode, h)
	if v.at != inVersions {
		v.record.Version = v.id // so that the ID of a locked version never changes
		storeRecord(b.ns, v.inode, &v.record)
	}
	if v.at == atPath {
		b.storeSummary(s, v.inode, &v.record)
	}
	if v.at == atPath && protects(h.Lock) {
		b.pin(s)
	}
	return nil
}

// changedProtection applies a change to a protection record. It refuses to weaken a running retention period.
func (b *bucketOp) changedProtection(h namespace.Protection, m *wire.SetObject) (namespace.Protection, error) {
	if h.Locked(b.ns.Env, false) && h.LockedIn != b.Root {
		return h, ashlar.E(b.ns.Name, ashlar.NotOwner, "", namespace.ErrLocked)
	}
	if m.SetLegalHold {
		h.Lock.LegalHold = m.Lock.LegalHold
	}
	if !m.SetRetention {
		return h, nil
	}
	if (m.Lock.Until > h.Lock.Until || m.Lock.Mode != h.Lock.Mode) && m.Lock.Until > b.latestUntil() {
		return h, retentionTooLong(b.ns)
	}
	deadline := b.deadline(m.Lock)
	switch {
	case !h.RetainedAt(b.ns.Env.Now, b.ns.Env.Uptime):
	case m.Lock.Mode == h.Lock.Mode && m.Lock.Until >= h.Lock.Until:
		deadline = max(deadline, h.Deadline)
	case h.Lock.Mode == wire.Compliance || !m.Bypass:
		return h, ashlar.E(b.ns.Name, ashlar.NotOwner, "", namespace.ErrLocked)
	}
	h.Lock.Mode, h.Lock.Until, h.Deadline = m.Lock.Mode, m.Lock.Until, deadline
	return h, nil
}

// lockFolder moves a folder object from its directory into a file, which can be locked.
func (b *bucketOp) lockFolder(s *slot, v *version, h namespace.Protection) error {
	if s.unmapped != nil {
		return b.ns.Reject(ashlar.Busy, "cannot lock the folder object, because both a directory and a separately stored object have its key")
	}
	i, err := b.folderFile(v)
	if err != nil {
		return err
	}
	if err := b.vacate(s, v); err != nil {
		return err
	}
	b.storeLock(i, namespace.Protection{Lock: h.Lock, Deadline: h.Deadline})
	v.inode, v.at, v.record.Version = i, inUnmapped, v.id
	s.mappable = false
	if err := b.place(s, i, &v.record); err != nil {
		return err
	}
	return b.tidyPath(s)
}

// uptimeRecord is the clock that bounds retention periods.
type uptimeRecord struct {
	uptime int64
	used   bool // an object has had a retention period
}

// Fields implements key.Record. Version 1 exists only after an object has had a retention period.
func (r *uptimeRecord) Fields(c *wire.Codec) {
	version := key.VersionSince(c, 1, 2)
	wire.I64(c, &r.uptime)
	if version >= 2 {
		wire.Bool(c, &r.used)
	} else {
		r.used = true
	}
}

// Uptime returns the stored value of the clock that bounds retention periods. used is false if no
// object was ever locked.
func Uptime(tx key.Tx) (uptime int64, used bool, err error) {
	var r uptimeRecord
	_, err = key.Load(tx, key.Uptime(), &r)
	return r.uptime, r.used, err
}

// SetUptime stores the clock that bounds retention periods.
func SetUptime(tx key.Tx, uptime int64) {
	key.Store(tx, key.Uptime(), &uptimeRecord{uptime: uptime, used: true})
}
