package mount

import (
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/fusefs"
)

// watchdogTimeout is how long the watchdog tries to recover a spool before it leaves it to the next mount.
const watchdogTimeout = 10 * time.Minute

// watchdogTask is what the watchdog needs to recover the spool of its mount. It gets it through a pipe.
type watchdogTask struct {
	Spool, LogFile       string
	Cluster              ashlar.ClusterID
	Masters              []string
	Name, File, NodeFile string
	Secret, Key          []byte
}

// task returns the encoded task of the mount's watchdog, or nil if there is none.
func (s *spooler) task(logFile string) ([]byte, error) {
	if s == nil {
		return nil, nil
	}
	c := &s.conf
	t := watchdogTask{Spool: s.path, LogFile: logFile, Cluster: c.Cluster, Masters: c.Masters, Name: c.Name, File: c.File, NodeFile: c.NodeFile, Secret: c.Secret, Key: c.Key}
	for _, path := range []*string{&t.LogFile, &t.File, &t.NodeFile} {
		if *path == "" {
			continue
		}
		var err error
		if *path, err = filepath.Abs(*path); err != nil {
			return nil, err
		}
	}
	return json.Marshal(t)
}

// RunWatchdog is the process for which [fusefs.IsGuard] is true. If the mount's process dies, it
// completes the changes in its spool.
func RunWatchdog() error {
	task, err := fusefs.RunGuard()
	if len(task) == 0 {
		return err
	}
	var t watchdogTask
	if jsonErr := json.Unmarshal(task, &t); jsonErr != nil {
		return errors.Join(err, jsonErr)
	}
	return errors.Join(err, t.run())
}

func (t *watchdogTask) run() error {
	log, err := (&Options{LogFile: t.LogFile}).logger(true)
	if err != nil {
		log, _ = new(Options).logger(true) // the system log never fails
	}
	conf := client.Config{Cluster: t.Cluster, Masters: t.Masters, Name: t.Name, File: t.File, NodeFile: t.NodeFile, Secret: t.Secret, Key: t.Key, Logger: log}
	ctx, cancel := context.WithTimeout(context.Background(), watchdogTimeout)
	defer cancel()
	for pause := (backoff.Backoff{Min: 5 * time.Millisecond, Max: 5 * time.Second}); ; {
		if err = recoverFile(ctx, conf, t.Spool); err == nil { // a dying process may still hold the lock
			return nil
		}
		if !pause.Wait(ctx, clock.Real) {
			log.Error("cannot complete the buffered changes of a mount that has died; mount the volume again before this machine restarts", "err", err)
			return err
		}
	}
}
