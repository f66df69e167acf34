package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/ashlarfs/ashlar/test/harness/device"
)

// With -disks each node has two file systems of its own, on devices that fail when
// they are told to (test/harness/device): one with its chunks and one with its data directory,
// where the log and the store of its master are. No two nodes have the same on either.

// roles are the directories of a node that are file systems of their own.
var roles = []string{"chunks", "data"}

// remedy is what an administrator does about a disk once its fault is over.
type remedy int

const (
	nothingDone  remedy = iota // the node goes on, or is started if it ended
	restarted                  // it is started again
	mountedAgain               // so is the file system, without its node
)

// diskTrouble is what happens to a device.
type diskTrouble struct {
	begin  func(*device.Device) error
	remedy remedy
	hits   bool // it counts if a request was hit
}

const (
	powerLoss  = "power"
	readErrors = "reads"
)

var diskTroubles = map[string]diskTrouble{
	"one-write": {func(d *device.Device) error { return d.Break(device.Fault{Writes: true, Times: 1}) }, restarted, true},
	"writes":    {func(d *device.Device) error { return d.Break(device.Fault{Writes: true, Flushes: true}) }, mountedAgain, true},
	readErrors: {func(d *device.Device) error {
		return errors.Join(d.Forget(), d.Break(device.Fault{Reads: true}))
	}, restarted, true},
	"hangs":    {hang, nothingDone, true},
	"frozen":   {(*device.Device).Freeze, nothingDone, false},
	"full":     {(*device.Device).Fill, nothingDone, false},
	"shutdown": {(*device.Device).Shutdown, mountedAgain, false},
	powerLoss:  {}, // its node dies, too: cutPower
}

func hang(d *device.Device) error {
	return d.Break(device.Fault{Reads: true, Writes: true, Flushes: true, Hang: true})
}

// fileSystem is what a node, from 1, has below a directory.
func fileSystem(node int, role string) string {
	all := device.FileSystems
	return all[(node+slices.Index(roles, role))%len(all)]
}

// makeDisks makes the devices of all nodes, at the same time.
func (c *cluster) makeDisks() error {
	errs := make([]error, len(c.nodes))
	var all sync.WaitGroup
	for i, n := range c.nodes {
		all.Go(func() { errs[i] = n.makeDisks(i + 1) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// makeDisks makes the devices of a node.
func (n *node) makeDisks(i int) error {
	n.disks = map[string]*device.Device{}
	for _, role := range roles {
		d, err := device.New(n.File("disk-"+role), device.Options{FileSystem: fileSystem(i, role), Target: n.File(role)})
		if err != nil {
			return err
		}
		n.disks[role] = d
	}
	return nil
}

// onDevice is a fault of one device.
func (r *round) onDevice(n *node, f *Fault) (*effect, error) {
	role, what := f.Args[1], f.Args[2]
	d := n.disks[role]
	if d == nil {
		return nil, errors.New("nodes have such disks with -disks only")
	}
	if n.proc.Exited() {
		return nil, nothing(n.Name + " is down")
	}
	if what == powerLoss {
		end, err := r.cutPower([]string{role}, n)
		return &effect{end: end}, err
	}
	// A master has in memory what it reads, but for when it starts.
	anew := what == readErrors && role == "data"
	if anew {
		r.c.kill(n)
	}
	n.proc.suffered = true
	t := diskTroubles[what]
	if err := t.begin(d); err != nil {
		return nil, err
	}
	if anew {
		if err := r.c.start(n); err != nil {
			return nil, err
		}
		n.proc.suffered = true
	}
	e := &effect{end: func() error { return r.remedy(n, role, t.remedy) }}
	if t.hits {
		e.met = func() (bool, error) {
			hit, err := d.Hit()
			return hit > 0, err
		}
	}
	return e, nil
}

// remedy ends whatever is wrong with a disk, and does what is to be done then.
func (r *round) remedy(n *node, role string, what remedy) error {
	d := n.disks[role]
	if _, err := d.Mend(); err != nil {
		return err
	}
	if what == nothingDone && errors.Join(d.Thaw(), d.Empty()) == nil && !n.proc.Exited() {
		return nil
	}
	r.c.kill(n)
	if what == mountedAgain || !writable(n.File(role)) {
		if err := d.Mount(); err != nil {
			return err
		}
	}
	return errors.Join(d.Empty(), r.c.start(n))
}

// writable tells whether a file system still takes what is synced: after an error of its
// log it does not.
func writable(dir string) bool {
	name := filepath.Join(dir, ".probe")
	f, err := os.Create(name)
	if err != nil {
		return false
	}
	return errors.Join(f.Sync(), f.Close(), os.Remove(name)) == nil
}

// cutPower takes the power of disks away, and kills their nodes: nothing that these may
// still do gets to them. What it returns brings both back.
func (r *round) cutPower(roles []string, nodes ...*node) (back func() error, err error) {
	each := func(do func(*node, *device.Device) error) error {
		var errs []error
		for _, n := range nodes {
			for _, role := range roles {
				if err := do(n, n.disks[role]); err != nil {
					errs = append(errs, fmt.Errorf("%s of %s: %w", role, n.Name, err))
				}
			}
		}
		return errors.Join(errs...)
	}
	if err := each(func(_ *node, d *device.Device) error { return hang(d) }); err != nil { // from here on no sync returns
		return nil, err
	}
	for _, n := range nodes {
		n.proc.signal(syscall.SIGKILL)
	}
	if err := each(func(_ *node, d *device.Device) error { return d.Cut(rand.Uint64()) }); err != nil { // and what hangs ends
		return nil, err
	}
	for _, n := range nodes {
		<-n.proc.Done
	}
	return func() error {
		err := each(func(_ *node, d *device.Device) error { return d.Mount() })
		for _, n := range nodes {
			err = errors.Join(err, r.c.start(n))
		}
		return err
	}, nil
}
