// Package drivewatch publishes the identity and SMART state of the drives under a node's disks.
//
// The masters store one record for each disk, so the serial number of a drive is still known after
// the drive or its node has died. Each disk is examined in a goroutine of its own, and nothing waits
// for that goroutine. A drive that hangs therefore delays only its own record.
package drivewatch

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/drive"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

const (
	// examineEvery is the interval between two SMART queries of a drive. It is the default of smartd.
	examineEvery = 30 * time.Minute
	// discoverEvery is how often the list of open disks is checked for new ones.
	discoverEvery = time.Second
	// checkEvery is how soon the drives of a disk are queried after the disk has failed.
	checkEvery = 10 * time.Second
	// callTimeout limits the update of a record. It is also the pause before another attempt.
	callTimeout = 15 * time.Second
)

// Cluster is the node's connection to the masters.
type Cluster interface {
	ashlar.DocumentStore
	Status(context.Context) (*report.Status, error)
}

// Config configures the watcher of a node. All fields are required.
type Config struct {
	Node    string
	Disks   func() []chunkserver.OpenDisk
	Cluster Cluster
	Report  func(context.Context, wire.Event) // adds to the event log
	Logger  *slog.Logger
}

// watcher has the functions that read the machine as fields, so that tests can replace them.
type watcher struct {
	Config
	drivesOf  func(dir string) []report.Drive
	readSMART func(context.Context, report.Drive) (_ report.Drive, asleep bool)
}

// Run keeps the records of a node's disks up to date until ctx ends.
func Run(ctx context.Context, c Config) {
	(&watcher{c, drivesOfDisk, drive.ReadSMART}).run(ctx)
}

func (w *watcher) run(ctx context.Context) {
	watched := map[string]bool{}
	for ; ctx.Err() == nil; clock.Sleep(ctx, clock.Real, discoverEvery) {
		for _, d := range w.Disks() {
			if d.ID == 0 || d.Failed || watched[d.UUID] {
				continue
			}
			if len(watched) == 0 { // the node has registered its disks
				go w.retry(ctx, w.prune)
			}
			watched[d.UUID] = true
			go w.watch(ctx, d)
		}
	}
}

// watch examines one disk periodically, and also when the disk fails or returns.
func (w *watcher) watch(ctx context.Context, d chunkserver.OpenDisk) {
	var drives []report.Drive
	for ctx.Err() == nil {
		inService := w.inService(d)
		if inService {
			// The directory of a failed disk may lead to the file system below its mount point.
			if found := w.drivesOf(d.Path); len(found) > 0 && w.inService(d) {
				drives = found
			}
		}
		if readings := w.examine(ctx, drives, inService); len(readings) > 0 {
			w.retry(ctx, func(ctx context.Context) error { return w.publish(ctx, d, readings) })
		}
		for due := time.Now().Add(examineEvery); ctx.Err() == nil && time.Now().Before(due) && w.inService(d) == inService; {
			clock.Sleep(ctx, clock.Real, checkEvery)
		}
	}
}

func (w *watcher) inService(d chunkserver.OpenDisk) bool {
	return slices.ContainsFunc(w.Disks(), func(o chunkserver.OpenDisk) bool { return o.UUID == d.UUID && !o.Failed })
}

// drivesOfDisk returns the drives under a disk. It returns none if the disk was unmounted.
func drivesOfDisk(dir string) []report.Drive {
	m, err := drive.MountOf(dir)
	if isDisk, _ := chunkstore.Formatted(vfs.OS, dir); err != nil || !isDisk {
		return nil
	}
	return m.Drives()
}

// reading is the result of one query of a drive.
type reading struct {
	report.Drive
	asleep bool
}

// examine queries the drives of a disk. If the disk is out of service, a replacement drive may have
// taken over a device name. examine then returns nothing.
func (w *watcher) examine(ctx context.Context, drives []report.Drive, inService bool) (out []reading) {
	for _, d := range drives {
		var r reading
		r.Drive, r.asleep = w.readSMART(ctx, d)
		if !inService && (d.Serial == "" || r.Serial != d.Serial) {
			return nil
		}
		out = append(out, r)
	}
	return out
}

// publish updates the record of a disk, and adds an event for each change of a SMART state.
func (w *watcher) publish(ctx context.Context, disk chunkserver.OpenDisk, readings []reading) error {
	var changed []report.Drive
	err := state.Change(ctx, w.Cluster, wire.DrivesPrefix(w.Node)+disk.UUID, func(record *[]report.Drive) {
		previous := *record
		*record, changed = nil, nil
		for _, r := range readings {
			was := find(previous, r.Drive)
			now := merge(was, r)
			*record = append(*record, now)
			if now.SMART != was.SMART && now.SMART != "" && (was.SMART != "" || now.SMART != report.SMARTOK) {
				changed = append(changed, now)
			}
		}
	})
	if err != nil {
		return err
	}
	for _, d := range changed {
		w.Report(ctx, wire.Event{
			Kind: wire.EventDisk, Subject: fmt.Sprint(uint32(disk.ID)), What: fmt.Sprintf("SMART state %s on drive %s", d.SMART, d), Cause: d.SMARTDetail,
		})
	}
	return nil
}

// find returns the earlier record of a drive, or the zero value. Device names can change at a reboot,
// so the name counts only if the drive has not reported a serial number.
func find(record []report.Drive, d report.Drive) report.Drive {
	for _, was := range record {
		if d.Serial != "" && was.Serial == d.Serial || d.Serial == "" && was.Device == d.Device {
			return was
		}
	}
	return report.Drive{}
}

// merge completes a reading with the earlier record of the drive. A sleeping drive keeps its state.
// So does a failing drive that no longer answers smartctl.
func merge(was report.Drive, r reading) report.Drive {
	if r.SMART != "" || was.Device == "" {
		return r.Drive
	}
	was.Device = r.Device
	if was.SMART != report.SMARTFailing && (!r.asleep || was.SMART == "") {
		was.SMART, was.SMARTDetail = "", r.SMARTDetail
	}
	return was
}

// prune deletes the records of disks that were removed from the node.
func (w *watcher) prune(ctx context.Context) error {
	prefix := wire.DrivesPrefix(w.Node)
	records, _, err := w.Cluster.Documents(ctx, prefix)
	for _, d := range w.Disks() {
		records = slices.DeleteFunc(records, func(r ashlar.Document) bool { return r.Name == prefix+d.UUID })
	}
	if err != nil || len(records) == 0 {
		return err
	}
	st, err := w.Cluster.Status(ctx)
	if err != nil {
		return err
	}
	for _, r := range records {
		uuid := strings.TrimPrefix(r.Name, prefix)
		if slices.ContainsFunc(st.Disks, func(d report.DiskStatus) bool { return d.Node == w.Node && d.UUID == uuid }) {
			continue // the disk has failed or is missing
		}
		if err := w.Cluster.PutDocuments(ctx, ashlar.Document{Name: r.Name, Version: r.Version}); err != nil {
			return err
		}
	}
	return nil
}

// retry calls update until it succeeds or ctx ends.
func (w *watcher) retry(ctx context.Context, update func(context.Context) error) {
	for ; ctx.Err() == nil; clock.Sleep(ctx, clock.Real, callTimeout) {
		call, cancel := context.WithTimeout(ctx, callTimeout)
		err := update(call)
		cancel()
		if err == nil {
			return
		}
		w.Logger.Debug("cannot update the records of this node's drives; retrying", "err", err)
	}
}
