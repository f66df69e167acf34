package admin

import (
	"context"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// ScanProgress receives the progress of a search or listing of files. The total is an estimate.
type ScanProgress func(done, total uint64)

// UnavailableGroups returns the placement groups that have no in-sync replica in service, and the
// disks that hold their in-sync replicas.
func UnavailableGroups(st *report.Status) (groups []ashlar.PGID, disks []ashlar.DiskID) {
	needed := map[uint32]bool{}
	for _, g := range st.Groups {
		if g.State != "unavailable" {
			continue
		}
		groups = append(groups, ashlar.PGID(g.ID))
		for _, m := range g.Members {
			needed[m.Disk] = needed[m.Disk] || !m.Alive && m.State == ashlar.InSync.String()
		}
	}
	for _, d := range st.Disks {
		if needed[d.ID] {
			disks = append(disks, ashlar.DiskID(d.ID))
		}
	}
	return groups, disks
}

// FindFiles calls visit for each name of each file, image and S3 object that uses one of some
// placement groups. It reads the metadata of all files, a page at a time, and stops if visit returns
// false. The progress function may be nil.
func (c *Conn) FindFiles(ctx context.Context, groups []ashlar.PGID, visit func(report.AffectedFile) bool, progress ScanProgress) error {
	total, err := c.countInodes(ctx)
	if err != nil {
		return err
	}
	m := &wire.ListAffected{Groups: groups}
	return c.listAffected(ctx, m, &m.Cursor, total, visit, progress)
}

// FindUnavailableFiles is [Conn.FindFiles] that also finds the files with data in an unavailable shard set.
func (c *Conn) FindUnavailableFiles(ctx context.Context, groups []ashlar.PGID, visit func(report.AffectedFile) bool, progress ScanProgress) error {
	total, err := c.countInodes(ctx)
	if err != nil {
		return err
	}
	m := &wire.ListUnavailable{Groups: groups}
	return c.listAffected(ctx, m, &m.Cursor, total, visit, progress)
}

// LostFiles calls visit for each entry in the list of a recorded loss, until visit returns false.
// The list has the names that the files had when the loss was accepted. The progress function may be
// nil.
func (c *Conn) LostFiles(ctx context.Context, loss *report.Loss, visit func(report.AffectedFile) bool, progress ScanProgress) error {
	m := &wire.ListAffected{Loss: loss.ID}
	return c.listAffected(ctx, m, &m.Cursor, loss.Files, visit, progress)
}

// listAffected requests all pages. cursor points into m.
func (c *Conn) listAffected(ctx context.Context, m wire.Message, cursor *[]byte, total uint64, visit func(report.AffectedFile) bool, progress ScanProgress) error {
	for done := uint64(0); ; {
		var page wire.AffectedPage
		if err := c.wire().Call(ctx, m, &page); err != nil {
			return err
		}
		for _, f := range page.Files {
			if !visit(f) {
				return nil
			}
		}
		if done += page.Scanned; progress != nil {
			progress(done, max(done, total))
		}
		if *cursor = page.Next; len(page.Next) == 0 {
			return nil
		}
	}
}

func (c *Conn) countInodes(ctx context.Context) (n uint64, err error) {
	st, err := c.Status(ctx)
	if err != nil {
		return 0, err
	}
	for _, v := range st.Volumes {
		n += v.Inodes
	}
	return n, nil
}

// PlanLoss returns what [Conn.AcceptLoss] would do if some disks are permanently lost. It changes
// nothing. The plan lists the groups whose in-sync replicas are all on these disks, and chooses the
// newest surviving replica of each. To give a group up instead, set its field Older to 0.
//
// PlanLoss fails with [ashlar.Busy] if one of the disks is in service, or if such a group has an older
// replica on another disk that is not in service.
func (c *Conn) PlanLoss(ctx context.Context, disks []ashlar.DiskID) (*report.Loss, error) {
	return c.callLoss(ctx, &wire.PlanLoss{Disks: disks})
}

// AcceptLoss carries out a plan from [Conn.PlanLoss], which loses data permanently. It first records
// the list of affected files for [Conn.LostFiles]. Then it changes the groups and removes the disks.
// Reads of data that was given up fail. Data in an older replica may read as older contents or zeros.
//
// AcceptLoss fails if one of the disks has returned meanwhile. If it is interrupted, a call with the
// same plan continues the work. The progress function may be nil.
func (c *Conn) AcceptLoss(ctx context.Context, plan *report.Loss, progress ScanProgress) (*report.Loss, error) {
	total, err := c.countInodes(ctx)
	if err != nil {
		return nil, err
	}
	loss, err := c.callLoss(ctx, &wire.BeginLoss{Plan: *plan})
	for err == nil && !loss.Accepted {
		if loss, err = c.callLoss(ctx, &wire.ContinueLoss{ID: loss.ID}); err == nil && progress != nil {
			progress(loss.Scanned, max(loss.Scanned, total))
		}
	}
	return loss, err
}

// PlanRestoredDisk returns the groups that would lose writes through [Conn.AcceptDisk]. It changes nothing.
func (c *Conn) PlanRestoredDisk(ctx context.Context, id ashlar.DiskID) (*report.Loss, error) {
	return c.callLoss(ctx, &wire.PlanLoss{Disks: []ashlar.DiskID{id}, Restored: true})
}

// AcceptRestoredDisk is [Conn.AcceptDisk] with progress. It returns the record of the loss, or nil if
// no group depends on the disk. The progress function may be nil.
func (c *Conn) AcceptRestoredDisk(ctx context.Context, id ashlar.DiskID, progress ScanProgress) (*report.Loss, error) {
	plan, err := c.PlanRestoredDisk(ctx, id)
	switch {
	case err == nil && len(plan.Groups) == 0:
		return nil, c.wire().Do(ctx, &wire.SetDisk{Disk: id, Accept: true}, nil)
	case err != nil:
		return nil, err
	}
	return c.AcceptLoss(ctx, plan, progress)
}

// Losses lists the recorded losses, oldest first.
func (c *Conn) Losses(ctx context.Context) ([]*report.Loss, error) {
	losses := []*report.Loss{}
	for after := uint32(0); ; {
		loss, err := c.callLoss(ctx, &wire.NextLoss{After: after})
		if err != nil || loss.ID == 0 {
			return losses, err
		}
		losses, after = append(losses, loss), loss.ID
	}
}

// Loss returns a recorded loss. It fails with [ashlar.NotExist] if there is none with that number.
func (c *Conn) Loss(ctx context.Context, id uint32) (*report.Loss, error) {
	loss, err := c.callLoss(ctx, &wire.NextLoss{After: id - 1})
	if err == nil && (id == 0 || loss.ID != id) {
		return nil, cmderr.Hintf(ashlar.E("loss", ashlar.NotExist, fmt.Sprint(id), nil), "`ashlar lost history` lists the recorded losses")
	}
	return loss, err
}

// ForgetLoss deletes the record of a loss and its list of files. It does not change the files. The
// progress function may be nil.
func (c *Conn) ForgetLoss(ctx context.Context, id uint32, progress ScanProgress) error {
	first, err := c.Loss(ctx, id)
	for loss := first; err == nil && loss.ID != 0; {
		if loss, err = c.callLoss(ctx, &wire.ContinueLoss{ID: id, Forget: true}); err == nil && progress != nil {
			progress(first.Files-min(first.Files, loss.Files), first.Files)
		}
	}
	return err
}

func (c *Conn) callLoss(ctx context.Context, m wire.Message) (*report.Loss, error) {
	var r wire.LossReply
	if err := c.wire().Call(ctx, m, &r); err != nil {
		return nil, err
	}
	return &r.Loss, nil
}
