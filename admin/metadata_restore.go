package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile"
	"github.com/ashlarfs/ashlar/report"
)

// RestoreMetadata holds the options of [Conn.RestoreMetadata].
type RestoreMetadata struct {
	// Backup is the ID of a backup on the data disks. The default is the newest intact one.
	Backup string
	// File, if not nil, is a backup to use instead. It is first verified and copied to a data disk.
	File io.ReadSeeker
	// Apply restores the backup. Otherwise the call only reports what a restore would do.
	Apply bool
	// WithoutMissing allows the restore although masters or data disks do not respond. The changes
	// that only they hold are lost.
	WithoutMissing bool
	// ResetKeys discards the certificate authority and all keys. It is required if the cluster
	// secret has changed.
	ResetKeys bool
	// Progress may be nil.
	Progress StepProgress
}

// RestoreMetadata restores the metadata of a cluster whose masters are running and empty, and
// reconciles it with the data disks. It fails with [ashlar.Exist] if a master has metadata. A restore
// continues if ctx ends.
func (c *Conn) RestoreMetadata(ctx context.Context, o RestoreMetadata) (*report.MetadataRestore, error) {
	addr, backups, err := c.askForBackups(ctx)
	if err != nil {
		return nil, err
	}
	if o.File != nil {
		if o.Backup, err = c.uploadBackup(ctx, backups, &o); err != nil {
			return nil, err
		}
	}
	q := &wire.RestoreMetadata{Nonce: rand.Uint64(), Backup: o.Backup, Apply: o.Apply, WithoutMissing: o.WithoutMissing, ResetKeys: o.ResetKeys}
	out := new(report.MetadataRestore)
	err = awaitJob(out, o.Progress, func(state *wire.JobState) error { return c.askOnce(ctx, addr, q, state) })
	if o.Apply && err != nil && (ctx.Err() != nil || ashlar.KindOf(err).Retryable()) {
		err = cmderr.Hintf(err, "the master at %s may still be restoring; run `ashlar status`, and repeat the command if there is no leader", addr)
	}
	return out, err
}

// uploadBackup copies o.File to a data disk, and returns its ID.
func (c *Conn) uploadBackup(ctx context.Context, to *wire.MetadataBackups, o *RestoreMetadata) (id string, err error) {
	o.Progress.report("verifying the file", 0, 0)
	b, err := VerifyMetadataFile(o.File)
	switch {
	case err != nil:
		return "", err
	case b.Cluster != to.Cluster.String():
		return "", cmderr.Hintf(ashlar.E("restore metadata", ashlar.WrongCluster, "", fmt.Errorf("the file is a backup of cluster %s, but this is cluster %s", b.Cluster, to.Cluster)),
			"use a backup of this cluster, or install the nodes again with --cluster-id %s", b.Cluster)
	case to.Addr == "":
		return "", cmderr.Hintf(ashlar.E("restore metadata", ashlar.NotReady, "", errors.New("no data disk responds")), "start the nodes that have data disks")
	}
	size, err := o.File.Seek(0, io.SeekCurrent)
	if err == nil {
		_, err = o.File.Seek(0, io.SeekStart)
	}
	if err != nil {
		return "", err
	}
	disk := backupfile.Disk{Call: c.wire().Ask, Addr: to.Addr, UUID: to.Disk}
	upload := &backupfile.Upload{Send: func(off uint64, data []byte, last bool) error {
		o.Progress.report("copying the file to a data disk", off, uint64(size))
		return disk.Write(ctx, b.ID, off, data, last)
	}}
	if _, err := io.Copy(upload, o.File); err != nil {
		return "", err
	}
	return b.ID, upload.Close()
}

// ChangedFiles returns the report of the last restore of the metadata, and calls each for every file
// that it found changed. It fails with [ashlar.NotExist] if there was no restore.
func (c *Conn) ChangedFiles(ctx context.Context, each func(report.ChangedFile) error) (*report.MetadataRestore, error) {
	report := new(report.MetadataRestore)
	for q := new(wire.ListChangedFiles); ; {
		var page wire.ChangedFiles
		err := c.wire().Call(ctx, q, &page)
		if err == nil && q.From == 0 {
			err = json.Unmarshal(page.Restore, report)
		}
		for i := 0; err == nil && i < len(page.Files); i++ {
			err = each(page.Files[i])
		}
		if err != nil || len(page.Files) == 0 {
			return report, err
		}
		q.From += uint64(len(page.Files))
	}
}

// ReleaseCleanup lets the cluster free space again after an inexact restore of the metadata. It does
// nothing if cleanup is not held.
func (c *Conn) ReleaseCleanup(ctx context.Context) error {
	return c.wire().Call(ctx, &wire.ReleaseCleanup{}, nil)
}
