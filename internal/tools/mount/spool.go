package mount

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/spool"
)

// A running mount looks for spools to recover every spoolPollMin, and less often after failures.
const (
	spoolPollMin = time.Second
	spoolPollMax = time.Minute
	// spoolTrimPolls is the number of polls between two calls of Spool.Trim.
	spoolTrimPolls = 30
)

// spooler owns the spool of a mount. It also recovers the spools that dead mounts of the same volume
// have left in its directory. A nil spooler belongs to a mount without a spool file.
type spooler struct {
	conf   client.Config
	spool  *spool.Spool
	file   *os.File
	path   string
	prefix string // of the names of the volume's spools

	stop    context.CancelFunc
	stopped chan struct{}
}

// startSpooler gives a volume its spool. It returns after a first attempt to recover the spools of dead mounts.
func (o *Options) startSpooler(ctx context.Context, conf client.Config, c *client.Client, volume *file.FS) (*spooler, error) {
	rights := volume.Rights()
	if rights.ReadOnly || rights.Squash || o.fuse.CloseSync && o.fuse.NameSync {
		return nil, nil // nothing is buffered when a close or a metadata change returns
	}
	s := &spooler{conf: conf, prefix: fmt.Sprintf("%v-%d-", c.Cluster(), volume.Volume().ID), stopped: make(chan struct{})}
	dirs := spoolDirs()
	if o.spoolDir != "" {
		dirs = []string{o.spoolDir}
	}
	var failures error
	for _, dir := range dirs {
		var err error
		s.file, s.path, err = createSpoolFile(dir, s.prefix, func(f *os.File) (err error) {
			s.spool, err = spool.New(f, plumbing.SpoolSession(c), volume.Root(), bootID())
			return err
		})
		if err == nil {
			volume.UseSpool(s.spool)
			s.start(ctx)
			return s, nil
		}
		failures = errors.Join(failures, err)
	}
	if o.spoolDir != "" {
		return nil, fmt.Errorf("cannot create the spool of the mount: %w", failures)
	}
	conf.Logger.Warn("cannot create the spool of the mount, so each close and metadata change waits for the cluster; name a writable directory with -o spool=DIR", "err", failures)
	volume.UseSpool(spool.Full())
	return nil, nil
}

func (s *spooler) start(ctx context.Context) {
	ok := s.recoverAll(ctx)
	ctx, s.stop = context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		defer close(s.stopped)
		pause := backoff.Backoff{Min: spoolPollMin, Max: spoolPollMax}
		for polls := 1; ; polls++ {
			if ok {
				pause.Reset()
			}
			if !pause.Wait(ctx, clock.Real) {
				return
			}
			s.checkName()
			if ok = s.recoverAll(ctx); polls%spoolTrimPolls == 0 {
				s.spool.Trim()
			}
		}
	}()
}

// checkName disables a spool that no other process could find. systemd-logind, for example, deletes
// a user's files in /dev/shm at the last logout.
func (s *spooler) checkName() {
	if _, err := os.Lstat(s.path); errors.Is(err, fs.ErrNotExist) && s.spool.Disable() {
		s.conf.Logger.Warn("the spool of the mount was deleted, so each close and metadata change waits for the cluster; mount the volume again", "spool", s.path)
	}
}

// recoverAll recovers the spools of dead mounts, and the files that this mount could not write. It
// reports whether that has succeeded.
func (s *spooler) recoverAll(ctx context.Context) bool {
	paths, _ := spoolFiles(filepath.Dir(s.path), s.prefix) // a directory that was removed has none
	err := s.recoverOwn(ctx)
	for _, path := range paths {
		if failure := recoverFile(ctx, s.conf, path); !errors.Is(failure, errSpoolInUse) {
			err = errors.Join(err, failure)
		}
	}
	if err != nil && ctx.Err() == nil {
		s.conf.Logger.Warn("cannot write closed files or metadata changes from a spool yet; retrying", "err", err)
	}
	return err == nil
}

func (s *spooler) recoverOwn(ctx context.Context) error {
	if !s.spool.NeedsRecovery() {
		return nil
	}
	return recoverSpool(ctx, s.conf, s.spool)
}

// close removes the spool, unless it has changes that the cluster lacks. The volume must be closed.
func (s *spooler) close() error {
	if s == nil {
		return nil
	}
	s.stop()
	<-s.stopped
	defer s.file.Close()
	err := s.recoverOwn(context.Background())
	if !s.spool.Empty() {
		return errors.Join(fmt.Errorf("cannot write all closed files and metadata changes; they stay in %s until you mount the volume again or this machine restarts", s.path), err)
	}
	if err := os.Remove(s.path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// recoverSpool makes one attempt. The masters may have changed since the volume was mounted, so it reads the client file again.
func recoverSpool(ctx context.Context, conf client.Config, s *spool.Spool) error {
	if conf.File != "" {
		if now, err := client.LoadConfig(conf.File); err == nil && now.Cluster == conf.Cluster {
			conf.Masters = now.Masters
		}
	}
	return plumbing.RecoverSpool(ctx, conf, s)
}

// recoverFile completes the changes in the spool of a dead mount, and removes it.
func recoverFile(ctx context.Context, conf client.Config, path string) error {
	f, err := claimSpoolFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	s, err := spool.Load(f, bootID())
	if err == nil && s.NeedsRecovery() {
		if err = recoverSpool(ctx, conf, s); err == nil {
			conf.Logger.Info("completed the buffered changes of a mount that has died", "spool", path)
		}
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return os.Remove(path)
}
