//go:build integration

package damage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile"
)

type restoreKind string

const (
	noRestore restoreKind = ""
	exact     restoreKind = "exact"
	inexact   restoreKind = "inexact" // without the log archive

	// beforeRestore is how long the nodes run with empty masters, in virtual time.
	beforeRestore = 15 * time.Second
)

// restore starts the nodes with empty masters, restores the metadata and connects the client.
func (t *trial) restore(c *cluster) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	var err error
	for _, n := range c.nodes {
		err = errors.Join(err, n.fs.RemoveAll(path.Join(dataDir, "master")))
		for _, dir := range n.disks {
			if t.Restore == inexact {
				err = errors.Join(err, n.fs.RemoveAll(path.Join(dir, backupfile.LogDirName)))
			}
		}
	}
	if err = errors.Join(err, c.startNodes(t.Delays)); err != nil {
		return err
	}
	time.Sleep(beforeRestore)
	conn := plumbing.Conn(c.clientConfig())
	defer conn.Close()
	report, err := conn.RestoreMetadata(ctx, admin.RestoreMetadata{Apply: true, WithoutMissing: t.LostDisk != ""})
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	if report.Exact != (t.Restore == exact) {
		return fmt.Errorf("the restore is not %s: %+v", t.Restore, report)
	}
	if err := errors.Join(conn.ReleaseCleanup(ctx), c.connect()); err != nil || t.Restore == exact {
		return err
	}
	return c.await(ctx, idle) // a possible clone in lost+found is unreadable until then
}

// read starts the cluster and returns its content.
func (t *trial) read(dir string, level slog.Level) (*content, error) {
	c, err := t.start(dir, level)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	w, err := readContent(ctx, c.client)
	return w, errors.Join(err, c.stop(ctx))
}

// An exact restore must return the fixture's content. An inexact one must return the same as without damage. I-15, I-16
func TestRestoreFromDamagedDisks(t *testing.T) {
	workers := newPool(t)
	f := workers.run(t, job{}).Fixture
	restores := []restoreKind{exact, inexact, exact, inexact}
	for i, kind := range restores {
		s, want := scenarios[i/2], f.Content
		restore := func(cases ...*damageCase) job {
			tr := plan{scenario: s, cases: cases}.trial(f)
			tr.Restore, tr.Content, tr.WantPrimary = kind, want, false
			return job{Trial: tr}
		}
		if kind == inexact {
			want = *workers.run(t, job{Trial: restore().Trial, ReadOnly: true}).Content
			want.Writes = f.Content.Writes
		}
		t.Run(fmt.Sprint("no-damage/", s.name, "/", kind), func(t *testing.T) { workers.run(t, restore()) })
		for _, c := range diskCases(t, f, f.trees(s.powerLoss)) {
			if s.excludes(c) || !*allFlag && (!readByRestore(c) || choose(c.name, len(restores)) != i) {
				continue
			}
			t.Run(fmt.Sprint(c.name, "/", s.name, "/", kind), func(t *testing.T) {
				t.Parallel()
				t.Logf("damaged: %s", c.paths)
				workers.run(t, restore(c))
			})
		}
	}
}

// readByRestore reports whether a case damages chunk files, backups or the log archive.
func readByRestore(c *damageCase) bool {
	return c.area == wholeNode || strings.Contains(c.paths[0], "/metadata-")
}
