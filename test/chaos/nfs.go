package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/model/history"
	"github.com/ashlarfs/ashlar/test/model/nfswork"
)

// With -nfs every node is a gateway, too, and every client process also mounts the volume by NFS, at one of
// two floating addresses. There it shares a file and its locks with applications on the mount, reads their
// names, and changes those that other clients change.
const (
	sharedFile    = "shared"
	deniedFile    = "denied"
	truncatedFile = "truncated"
	mountNames    = mountName + "/" + namesDir
	lockedBytes   = 2
	holdMax       = 200 * time.Millisecond // of a lock on the mount
	// addressLock begins the names of the locks that say who has an address.
	addressLock = "address/"
)

// floating are the addresses. The "owner" of schedules has the first.
var floating = []string{network + "101", network + "102"}

// makeExport exports the volume, at floating addresses.
func (c *cluster) makeExport(ctx context.Context) error {
	err := c.ashlar(ctx, "export", "add", volume+":/", "--to", clientIP, "--squash", "none", "--any-port")
	for _, ip := range floating {
		err = errors.Join(err, c.ashlar(ctx, "address", "add", ip+"/24", "--interface", "eth0"))
	}
	if err != nil {
		return err
	}
	return c.ashlar(ctx, "address", "move", floating[0], c.nodes[1].Name) // which waits until gateways have settled
}

// move has the first address go to the node after n, and leaves it to the gateways again in the end. It has met
// something if the address was elsewhere before, and came.
func (r *round) move(ctx context.Context, n *node) (*effect, error) {
	to := r.c.nodes[(slices.Index(r.c.nodes, n)+1)%nodes]
	was, _ := r.c.owner(ctx) // or nobody has it
	ask := func(where string) error {
		ctx, cancel := context.WithTimeout(ctx, askShort)
		defer cancel()
		return r.c.ashlar(ctx, "address", "move", floating[0], where)
	}
	came := ask(to.Name) == nil // other faults may be in the way, of this and of the end
	met := func() (bool, error) {
		owner, _ := r.c.owner(ctx) // the address can arrive after the command has timed out
		return was != to && (came || owner == to), nil
	}
	return &effect{met: met, end: func() error { _ = ask("--auto"); return nil }}, nil
}

// withMoves adds planned moves to the faults of a seed.
func withMoves(s Schedule, seed uint64, length time.Duration) Schedule {
	rng := rand.New(rand.NewPCG(seed, 4))
	for at := time.Second; at < length; at += time.Duration(200+rng.IntN(5000)) * time.Millisecond {
		s = append(s, Fault{At: at, Kind: "move", Args: []string{"owner"}, For: 100 * time.Millisecond})
	}
	slices.SortStableFunc(s, func(a, b Fault) int { return int(a.At - b.At) })
	return s
}

// mountNFS mounts the round's directory.
func (w *work) mountNFS(name string) (*nfswork.Mount, error) {
	ctx, cancel := context.WithTimeout(context.Background(), openTimeout)
	defer cancel()
	all := nfswork.Work{
		Files: []string{mountName + "/" + sharedFile}, Blocks: blocksEach, Bytes: lockedBytes, Denied: mountName + "/" + deniedFile,
		Truncated: mountName + "/" + truncatedFile, Silent: mountName + "/" + silentFile,
		Trees: []nfswork.Tree{{Path: mountNames, Key: mountNames}},
	}
	for i, t := range w.Trees {
		all.Trees = append(all.Trees, nfswork.Tree{Path: treeName(i), Key: t.Key})
	}
	return nfswork.NewMount(ctx, w.nfsConfig(name), all)
}

// nfsConfig derives a client's address and version from the digit that ends its name: every third
// client speaks NFS 3. A client that is started anew has the same name.
func (w *work) nfsConfig(name string) nfstest.Config {
	n := int(name[len(name)-1] - '0')
	addr := net.JoinHostPort(floating[(n+1)%len(floating)], config.DefaultNFSPort)
	return nfstest.Config{
		Name: name, Path: "/" + volume + "/" + w.Dir, Timeout: patience, Version3: n%3 == 0,
		Dial: func(ctx context.Context) (net.Conn, error) {
			return (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "tcp", addr)
		},
	}
}

// useNFS mounts, has a worker do each of nfswork.Jobs until stop is closed, and unmounts.
func (w *work) useNFS(name string, stop <-chan struct{}, newWorker func(i int) *worker) error {
	m, err := w.mountNFS(name)
	if err != nil {
		return err
	}
	var done sync.WaitGroup
	for i, job := range nfswork.Jobs {
		k := newWorker(i)
		n := k.onNFS(m)
		done.Go(func() { k.until(stop, func(*worker) { n.Do(job) }) })
	}
	done.Wait()
	fmt.Printf("NFS has recovered from %+v\n", m.Counts())
	return unmount(m)
}

func unmount(m *nfswork.Mount) error {
	ctx, cancel := context.WithTimeout(context.Background(), openTimeout)
	defer cancel()
	if err := m.Unmount(ctx); err != nil {
		return fmt.Errorf("unmount NFS: %w", err)
	}
	return nil
}

// readNFS reads everything by NFS, and finds every lock free.
func (r *round) readNFS(k *worker) error {
	if !r.work.NFS {
		return nil
	}
	m, err := r.work.mountNFS("last1")
	if err != nil {
		return err
	}
	k.onNFS(m).Do((*nfswork.Worker).Last)
	return unmount(m)
}

func (w *worker) onNFS(m *nfswork.Mount) *nfswork.Worker {
	return &nfswork.Worker{Mount: m, Notes: nfsNotes{w}, Rand: w.rng, NewID: w.value}
}

// nfsNotes is how a worker takes notes of what it does by NFS.
type nfsNotes struct{ *worker }

func (nfsNotes) Now() int64 { return now() }

func (n nfsNotes) Begin(o *history.Op) { n.begin(o) }

func (n nfsNotes) Record(o *history.Op) {
	if o.Unknown() && o.Kind.Changes() {
		n.notes.lost(o)
	}
	n.notes.add(o)
}

func (n nfsNotes) Read(o *history.Op, block []byte) { _ = n.endRead(o, block, nil) } // noted

// Full implements nfswork.Notes. The mount's names are only read: their model has one who changes them.
func (n nfsNotes) Full(key string) bool { return key == mountNames || n.notes.full(key) }

func (n nfsNotes) Hold(key string, shared bool) func() {
	from := now()
	return func() { n.notes.add(heldSince(from, n.id, key, shared)) }
}

func (n nfsNotes) Wrong(err error) {
	n.notes.wrong(fmt.Errorf("NFS at %s: %w", time.Now().Format(time.StampMilli), err))
}

// heldSince is a lock that was held until now.
func heldSince(from int64, client int, key string, shared bool) *history.Op {
	return &history.Op{Client: client, Kind: history.Hold, Key: key, Call: from, Return: from, Until: now(), Shared: shared}
}

// share reads or writes a block of the file that an application shares with clients of NFS.
func (a *app) share() error {
	block := a.rng.IntN(blocksEach)
	if a.rng.IntN(2) == 0 || a.notes.full(a.block(block)) {
		return a.read(block)
	}
	return a.write(block)
}

// lock holds a lock of that file for a while, if it is free. It was held if the file can be read
// afterwards: a descriptor is lost with its locks.
func (a *app) lock() error {
	call := now()
	l := unix.Flock_t{Type: unix.F_WRLCK, Start: a.rng.Int64N(lockedBytes), Len: 1}
	if a.rng.IntN(3) == 0 {
		l.Type = unix.F_RDLCK
	}
	key := nfswork.LockKey(a.key+"/"+a.file, uint64(l.Start))
	err := a.open(os.O_RDWR|unix.O_DIRECT, func(f *os.File) error {
		if err := unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &l); errors.Is(err, unix.EAGAIN) {
			return nil
		} else if err != nil {
			return err
		}
		from := now()
		harness.Elapse(context.Background(), time.Duration(a.rng.Int64N(int64(holdMax))))
		held := heldSince(from, a.id, key, l.Type == unix.F_RDLCK)
		_, err := f.ReadAt(aligned(), 0)
		if err == nil {
			a.notes.add(held)
		}
		return err
	})
	if err != nil {
		a.tell("lock "+key, call, err)
	}
	return err
}

// makeShared makes the files that are used by NFS, in the directory of the applications.
func (r *round) makeShared(ctx context.Context, dir ashlar.Inode) error {
	for _, name := range []string{sharedFile, deniedFile, truncatedFile, silentFile} {
		e, err := r.c.admin.make(ctx, &wire.Make{Parent: dir, Name: name, Type: ashlar.TypeFile, Mode: 0o666})
		if err == nil {
			err = r.c.admin.do(ctx, &wire.SetAttr{Inode: e.Attr.Inode, Valid: wire.SetSize, Size: blocksEach * history.BlockSize}, &e)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
