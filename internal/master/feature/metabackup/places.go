package metabackup

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/sys/parallel"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile/agefile"
	"github.com/ashlarfs/ashlar/report"
)

const (
	// backupCopies is on how many data disks a backup is stored.
	backupCopies = 3
	// directoryReserve is the share of the extra directory's file system that backups leave free, in percent.
	directoryReserve = 5
	// directoryTimeout is how long the extra directory may take to list its files.
	directoryTimeout = 3 * time.Second
	// outsideTimeout limits Places.CheckOutside.
	outsideTimeout = 10 * time.Second
	// nodeTimeout is how long a chunkserver may take to list its files.
	nodeTimeout = 5 * time.Second
)

// Places finds backups from one master. It needs no leader.
type Places struct {
	Cluster    ashlar.ClusterID
	Name, Addr string // of the master
	RPC        *rpc.Client
	FS         vfs.FS
	// DirectoryBusy is a semaphore of size 1 for the extra directory. It must outlive restarts of the master.
	DirectoryBusy chan struct{}
	// CheckUnlocked, unless it is nil, fails for the extra directory while its device is locked.
	CheckUnlocked func(paths ...string) error
	// CheckOutside, unless it is nil, fails for an extra directory that would be lost with the cluster.
	CheckOutside func(ctx context.Context, dir string) error
}

// backupPlace is a data disk or the extra directory, with the backups that it holds.
type backupPlace struct {
	backupfile.Store
	wire.BackupDisk // UUID is zero for the extra directory
	node, addr      string
	shared          bool            // other clusters may write there
	encrypted       map[string]bool // by the ID of a backup
}

func (p *backupPlace) String() string { return p.node + ":" + p.Dir }

func (p *backupPlace) copyOf(f *wire.BackupFile) report.MetadataCopy {
	c := report.MetadataCopy{Node: p.node, Addr: p.addr, Path: path.Join(p.Dir, f.ID+backupfile.Suffix), Bytes: f.Size, Error: f.Error}
	if p.encrypted[f.ID] {
		c.Path += agefile.Extension
	}
	if p.UUID != (wire.UUID{}) {
		c.Disk = hex.EncodeToString(p.UUID[:])
	}
	return c
}

// onDisks returns the working disks of the chunkservers that respond at some addresses.
func (c *Places) onDisks(ctx context.Context, addrs []string) (places []*backupPlace) {
	seen := map[wire.UUID]bool{}
	for i, reply := range parallel.Map(ctx, nodeTimeout, addrs, func(ctx context.Context, addr string) *wire.BackupFiles {
		if reply := new(wire.BackupFiles); c.RPC.Call(ctx, addr, &wire.ListBackupFiles{}, reply) == nil {
			return reply
		}
		return new(wire.BackupFiles)
	}) {
		for _, d := range reply.Disks {
			if !seen[d.UUID] {
				seen[d.UUID] = true
				places = append(places, &backupPlace{Store: backupfile.Disk{Call: c.RPC.Call, Addr: addrs[i], UUID: d.UUID}, BackupDisk: d, node: reply.Node, addr: addrs[i]})
			}
		}
	}
	return places
}

// catalog returns the backups in some places, newest first. The order follows the log, not the clock.
// A backup without a readable header comes first, so that a restore names it.
func catalog(places []*backupPlace) []*report.MetadataBackup {
	byID := map[string]*report.MetadataBackup{}
	for _, p := range places {
		for _, f := range p.Files {
			b := byID[f.ID]
			if b == nil {
				b = &report.MetadataBackup{ID: f.ID}
				byID[f.ID] = b
			}
			if b.Copies = append(b.Copies, p.copyOf(&f)); f.Error == "" {
				b.Cluster, b.Time, b.History, b.Index = f.Info.Cluster.String(), time.Unix(0, f.Info.Time).UTC(), uint32(f.Info.History), f.Info.Index
			}
		}
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b *report.MetadataBackup) int {
		return cmp.Or(cmp.Compare(min(a.History, 1), min(b.History, 1)), cmp.Compare(b.History, a.History), cmp.Compare(b.Index, a.Index), cmp.Compare(b.ID, a.ID))
	})
}

// Backups returns the backups on the data disks of some nodes, newest first.
func (c *Places) Backups(ctx context.Context, addrs []string) []*report.MetadataBackup {
	return catalog(c.onDisks(ctx, addrs))
}

// List answers wire.ListMetadataBackups. It includes the extra directory if the settings are readable.
func (c *Places) List(ctx context.Context, store leader.Reader, addrs []string) (_ wire.Message, err error) {
	found := make(chan *backupfile.LogReader, 1)
	go func() {
		ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
		defer cancel()
		found <- backupfile.FindLogs(ctx, c.RPC.Call, addrs)
	}()
	places := c.onDisks(ctx, addrs)
	out := &wire.MetadataBackups{Cluster: c.Cluster}
	if len(places) > 0 {
		p := slices.MaxFunc(places, func(a, b *backupPlace) int { return cmp.Compare(a.Free, b.Free) })
		out.Addr, out.Disk = p.addr, p.UUID
	}
	if rec, err := leader.Query(store, loadRecord); err == nil && rec.Directory != "" {
		if dir, err := c.directory(ctx, rec.Directory); err == nil { // status reports a directory that fails
			places = append(places, dir)
		}
	}
	backups, archive := catalog(places), <-found
	for _, b := range backups {
		reached, newest := archive.Extent(ashlar.History(b.History), b.Index)
		b.Archived, b.ArchiveGap = reached-b.Index, newest > reached
	}
	out.JSON, err = json.Marshal(backups)
	return out, err
}

// chooseDisks returns the disks for a backup in the order of preference: each is in another rack than
// those before it if possible, and otherwise on another node. A disk that shares a file system with a
// master's data directory is used only if the cluster has no other. Among equals, the disks that
// have the log archive come first.
func chooseDisks(places []*backupPlace, v *placement.View, archive []wire.UUID, isMaster func(node string) bool) (chosen []*backupPlace) {
	racks, draining := map[wire.UUID]string{}, map[wire.UUID]bool{}
	for id, d := range v.Disks {
		if v.Serves(id) {
			racks[d.UUID], draining[d.UUID] = v.Nodes[d.Node].Rack, v.Draining(id)
		}
	}
	rest := slices.DeleteFunc(slices.Clone(places), func(p *backupPlace) bool { _, serves := racks[p.UUID]; return !serves })
	// Damage can make the masters drain every disk.
	if staying := slices.DeleteFunc(slices.Clone(rest), func(p *backupPlace) bool { return draining[p.UUID] }); len(staying) > 0 {
		rest = staying
	}
	withMaster := func(p *backupPlace) bool { return p.WithDataDir && isMaster(p.node) }
	if apart := slices.DeleteFunc(slices.Clone(rest), withMaster); len(apart) > 0 {
		rest = apart
	}
	archives := map[wire.UUID]int{}
	for _, id := range archive {
		archives[id] = 1
	}
	inRack, onNode := map[string]int{}, map[string]int{}
	for len(rest) > 0 && len(chosen) < 4*backupCopies {
		best := slices.MinFunc(rest, func(a, b *backupPlace) int {
			return cmp.Or(cmp.Compare(min(b.Free, 1), min(a.Free, 1)), cmp.Compare(onNode[a.node], onNode[b.node]),
				cmp.Compare(inRack[racks[a.UUID]], inRack[racks[b.UUID]]), cmp.Compare(archives[b.UUID], archives[a.UUID]), cmp.Compare(b.Free, a.Free))
		})
		inRack[racks[best.UUID]]++
		onNode[best.node]++
		chosen, rest = append(chosen, best), slices.DeleteFunc(rest, func(p *backupPlace) bool { return p == best })
	}
	return chosen
}

// checkOutside must precede a write to the extra directory. Reading the backups in it needs no check.
func (c *Places) checkOutside(ctx context.Context, name string) error {
	if c.CheckOutside == nil || name == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, outsideTimeout)
	defer cancel()
	if err := c.CheckOutside(ctx, name); err != nil {
		return fmt.Errorf("cannot use the directory %s on master %s: %w", name, c.Name, err)
	}
	return nil
}

// directoryForWriting is directory for a new backup.
func (c *Places) directoryForWriting(ctx context.Context, name string) (*backupPlace, error) {
	p, err := c.directory(ctx, name)
	if err != nil {
		return nil, err
	}
	return p, c.checkOutside(ctx, name)
}

// directory returns the extra directory. It lists only the backups of this cluster.
func (c *Places) directory(ctx context.Context, name string) (*backupPlace, error) {
	fsys := c.FS
	d := &extraDirectory{busy: c.DirectoryBusy, dir: backupfile.Dir{FS: fsys, Path: name, Fits: func(n uint64) bool {
		u, err := fsys.Usage(name)
		return err == nil && u.Free >= u.Total/100*directoryReserve+n
	}}}
	encrypted := map[string]bool{}
	files, err := detach(ctx, d.busy, directoryTimeout, func() ([]wire.BackupFile, error) {
		if _, err := fsys.Stat(name); err != nil {
			return nil, err
		}
		if c.CheckUnlocked != nil {
			if err := c.CheckUnlocked(name); err != nil {
				return nil, err
			}
		}
		plain, plainErr := d.dir.List()
		more, err := agefile.Dir(d.dir).List()
		for _, f := range more {
			encrypted[f.ID] = true
		}
		plain = slices.DeleteFunc(plain, func(f wire.BackupFile) bool { return encrypted[f.ID] })
		return append(plain, more...), cmp.Or(plainErr, err)
	})
	if err != nil {
		return nil, fmt.Errorf("cannot use the directory %s on master %s: %w", name, c.Name, err)
	}
	files = slices.DeleteFunc(files, func(f wire.BackupFile) bool { return f.Error == "" && f.Info.Cluster != c.Cluster })
	return &backupPlace{Store: d, BackupDisk: wire.BackupDisk{Dir: name, Files: files}, node: c.Name, addr: c.Addr, shared: true, encrypted: encrypted}, nil
}

// extraDirectory is a backupfile.Store whose file system may hang, like that of an NFS server that is down.
type extraDirectory struct {
	dir  backupfile.Dir
	busy chan struct{}
}

func (d *extraDirectory) Write(ctx context.Context, id string, off uint64, data []byte, last bool) error {
	_, err := detach(ctx, d.busy, backupfile.PieceTimeout, func() (any, error) { return nil, d.dir.Write(ctx, id, off, data, last) })
	return err
}

func (d *extraDirectory) Read(ctx context.Context, id string, off uint64) ([]byte, error) {
	return detach(ctx, d.busy, backupfile.PieceTimeout, func() ([]byte, error) { return d.dir.Read(ctx, id, off) })
}

// Remove removes a backup whether it is encrypted or not.
func (d *extraDirectory) Remove(ctx context.Context, id string) error {
	_, err := detach(ctx, d.busy, backupfile.PieceTimeout, func() (any, error) {
		plain := d.dir
		plain.Extension = ""
		return nil, errors.Join(plain.Remove(ctx, id), agefile.Dir(plain).Remove(ctx, id))
	})
	return err
}

var errDirectoryHangs = errors.New("the file system does not respond")

// detach waits up to limit for f, which it leaves behind if it hangs. busy admits one call at a time,
// so that hanging calls do not pile up.
func detach[T any](ctx context.Context, busy chan struct{}, limit time.Duration, f func() (T, error)) (value T, err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	select {
	case busy <- struct{}{}:
	case <-ctx.Done():
		return value, errDirectoryHangs
	}
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := f()
		<-busy
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		return value, errDirectoryHangs
	}
}
