package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile"
	"github.com/ashlarfs/ashlar/report"
)

// StepProgress is called while a backup or restore of the metadata runs. total is 0 if it is unknown.
type StepProgress func(step string, done, total uint64)

func (p StepProgress) report(step string, done, total uint64) {
	if p != nil {
		p(step, done, total)
	}
}

// MetadataBackupSettings is a change to the automatic backups of the metadata. A nil field changes nothing.
type MetadataBackupSettings struct {
	Interval  *time.Duration // between two backups; 0 turns automatic backups off
	Keep      *int           // number of backups to retain
	Directory *string        // extra directory on every master that receives each backup; "" for none
	Force     bool           // allows a lower Keep that deletes backups
}

// SetMetadataBackup changes the automatic backups of the metadata. [Conn.Status] reports the settings.
// It fails with [ashlar.Busy] if the change needs MetadataBackupSettings.Force.
func (c *Conn) SetMetadataBackup(ctx context.Context, s MetadataBackupSettings) error {
	q := &wire.SetMetadataBackup{SetInterval: s.Interval != nil, SetDirectory: s.Directory != nil}
	if s.Interval != nil {
		q.Interval = int64(*s.Interval)
	}
	if s.Keep != nil {
		if *s.Keep < 1 {
			return ashlar.E("change metadata backups", ashlar.Invalid, "", errors.New("at least one backup must be kept"))
		}
		q.Keep = uint32(min(*s.Keep, 1<<30))
	}
	if s.Keep != nil && !s.Force {
		if err := c.checkBackupsKept(ctx, *s.Keep); err != nil {
			return err
		}
	}
	if s.Directory != nil {
		q.Directory = *s.Directory
	}
	return c.wire().Call(ctx, q, nil)
}

// checkBackupsKept fails if a new retention would delete backups that the present one keeps.
func (c *Conn) checkBackupsKept(ctx context.Context, keep int) error {
	st, err := c.Summary(ctx)
	if err != nil || st.MetadataBackup == nil || keep >= st.MetadataBackup.Keep {
		return err
	}
	backups, err := c.MetadataBackups(ctx)
	if err != nil || len(backups) <= keep {
		return err
	}
	err = ashlar.E("change metadata backups", ashlar.Busy, "", fmt.Errorf("keeping only %d would delete %d of the %d backups", keep, len(backups)-keep, len(backups)))
	return cmderr.NeedsForce(err)
}

// BackUpMetadata stores a backup of the metadata now, and waits until its copies are verified. The
// progress function may be nil.
func (c *Conn) BackUpMetadata(ctx context.Context, progress StepProgress) (*report.MetadataBackup, error) {
	q, out := &wire.TakeMetadataBackup{Nonce: rand.Uint64()}, new(report.MetadataBackup)
	return out, awaitJob(out, progress, func(state *wire.JobState) error { return c.wire().Call(ctx, q, state) })
}

// awaitJob polls a job until it has ended, and decodes its result. The master holds each request briefly.
func awaitJob(result any, progress StepProgress, poll func(*wire.JobState) error) error {
	for {
		var state wire.JobState
		if err := poll(&state); err != nil {
			return err
		}
		if len(state.Result) > 0 {
			return json.Unmarshal(state.Result, result)
		}
		progress.report(state.Step, state.Done, state.Total)
	}
}

// MetadataBackups lists the backups on the data disks that respond, and in the extra directory. The
// newest is first. It needs a running master, but no leader.
func (c *Conn) MetadataBackups(ctx context.Context) ([]report.MetadataBackup, error) {
	_, reply, err := c.askForBackups(ctx)
	if err != nil {
		return nil, err
	}
	var all []report.MetadataBackup
	return all, json.Unmarshal(reply.JSON, &all)
}

// askForBackups returns the address and the reply of the first master that lists the backups.
func (c *Conn) askForBackups(ctx context.Context) (addr string, reply *wire.MetadataBackups, err error) {
	for _, addr := range c.wire().Masters() {
		reply = new(wire.MetadataBackups)
		failure := c.askOnce(ctx, addr, &wire.ListMetadataBackups{}, reply)
		if failure == nil {
			return addr, reply, nil
		}
		if err == nil || ashlar.KindOf(err).Retryable() {
			err = fmt.Errorf("cannot list the metadata backups through the master at %s: %w", addr, failure)
		}
	}
	if ashlar.KindOf(err) == ashlar.NotLeader {
		err = cmderr.Hintf(err, "that master has stopped; `ashlar status` shows why, and what to do")
	}
	return "", nil, err
}

func (c *Conn) askOnce(ctx context.Context, addr string, req, reply wire.Message) error {
	ctx, cancel := c.wire().WithTimeout(ctx)
	defer cancel()
	return c.wire().Ask(ctx, addr, req, reply)
}

// FindMetadataBackup returns the backup with an ID, or the newest one if id is empty. It has only the
// copies on data disks.
func (c *Conn) FindMetadataBackup(ctx context.Context, id string) (*report.MetadataBackup, error) {
	all, err := c.MetadataBackups(ctx)
	if err != nil {
		return nil, err
	}
	for _, b := range all {
		b.Copies = slices.DeleteFunc(b.Copies, func(at report.MetadataCopy) bool { return at.Disk == "" })
		if len(b.Copies) > 0 && (b.ID == id || id == "" && b.History != 0) {
			return &b, nil
		}
	}
	return nil, cmderr.Hintf(ashlar.E("find metadata backup", ashlar.NotExist, id, errors.New("no data disk that responds has such a backup")),
		"`ashlar metadata list` lists the backups, and `ashlar metadata backup` takes one")
}

// readCopy verifies a copy on a data disk while it writes the file to w.
func (c *Conn) readCopy(ctx context.Context, id string, at report.MetadataCopy, w io.Writer, progress StepProgress) error {
	disk, _ := backupfile.DiskOf(c.wire().Ask, at)
	var done uint64
	file := backupfile.Open(ctx, disk, id, func(n int) {
		done += uint64(n)
		progress.report("reading "+at.String(), done, at.Bytes)
	})
	_, err := backupfile.Verify(io.TeeReader(file, w), id)
	return err
}

// VerifyMetadataBackup reads every copy of a result of [Conn.FindMetadataBackup], and sets the Error
// field of those that are damaged or unreadable. That is not an error of the call.
func (c *Conn) VerifyMetadataBackup(ctx context.Context, b *report.MetadataBackup, progress StepProgress) error {
	for i := range b.Copies {
		if err := c.readCopy(ctx, b.ID, b.Copies[i], io.Discard, progress); err != nil {
			b.Copies[i].Error = err.Error()
		}
	}
	return ctx.Err()
}

// BackupFile is a file that can be written again from its start, such as an [os.File].
type BackupFile interface {
	io.WriteSeeker
	// Truncate sets the size of the file.
	Truncate(size int64) error
}

// FetchMetadataBackup writes the first intact copy of a result of [Conn.FindMetadataBackup] to a file.
// It sets the Error field of the copies that it had to skip.
func (c *Conn) FetchMetadataBackup(ctx context.Context, b *report.MetadataBackup, to BackupFile, progress StepProgress) error {
	var causes []string
	for i, at := range b.Copies {
		if _, err := to.Seek(0, io.SeekStart); err != nil {
			return err
		}
		if err := to.Truncate(0); err != nil {
			return err
		}
		w := &stickyWriter{w: to}
		err := c.readCopy(ctx, b.ID, at, w, progress)
		if err == nil || w.err != nil || ctx.Err() != nil {
			return err
		}
		b.Copies[i].Error, causes = err.Error(), append(causes, at.String()+": "+err.Error())
	}
	return cmderr.Hintf(ashlar.E("fetch metadata backup", ashlar.Corrupt, b.ID, errors.New(strings.Join(causes, "; "))),
		"choose another backup from `ashlar metadata list`, or take a new one with `ashlar metadata backup`")
}

// stickyWriter remembers that a write has failed.
type stickyWriter struct {
	w   io.Writer
	err error
}

func (s *stickyWriter) Write(p []byte) (n int, err error) {
	n, s.err = s.w.Write(p)
	return n, s.err
}

// VerifyMetadataFile reads a backup file and checks every checksum. It needs no cluster. Damage is an
// error of kind [ashlar.Corrupt].
func VerifyMetadataFile(file io.Reader) (*report.MetadataBackup, error) {
	info, err := backupfile.Verify(file, "")
	if err != nil {
		return nil, err
	}
	return backupfile.Describe(info), nil
}

// IsMetadataBackupID reports whether s has the form of a backup's ID.
func IsMetadataBackupID(s string) bool { return backupfile.IsID(s) }
