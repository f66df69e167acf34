package sim

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/nbd"
	"github.com/ashlarfs/ashlar/internal/gateway/nbd/nbdimage"
	"github.com/ashlarfs/ashlar/test/model/history"
)

// A virtual machine uses an image through the NBD server of its host. When it hangs, another host starts it
// without stopping the first. Like QEMU, each reconnects and resends its request until it is refused.
//
// Written values rise, so a block must never have a lower value than its last durable write. That fails
// for a late write, and for a flush that has hidden a loss.

const (
	withNBD = "nbd"

	nbdImageName = "default/nbd"
	nbdBlocks    = 3
	nbdTakeover  = 3 * time.Second // without progress
)

// nbdDisk is the oracle's knowledge of the image.
type nbdDisk struct {
	inode    ashlar.Inode
	progress time.Time // of any virtual machine
	values   uint64    // the last value that was issued
	durable  [nbdBlocks]uint64
	machines []*virtualMachine
}

type virtualMachine struct {
	*worker
	nbd      nbdClient
	unsynced [nbdBlocks]uint64 // acknowledged values since the last flush
	started  time.Time
	stopped  time.Time // zero while its server may still write
	wrote    bool      // it has sent a write
	fenced   bool
}

func (r *run) makeNBDImage(ctx context.Context) error {
	return r.admin.command(ctx, func(ctx context.Context, k *sdk.Client, _ *sdk.Volume) error {
		info, err := k.CreateImage(ctx, nbdImageName, sdk.CreateImage{Size: nbdBlocks * ashlar.ChunkSizeImage})
		if err == nil {
			r.c.nbd.inode = info.Inode
		}
		return err
	})
}

// runVirtualMachine starts a server and a virtual machine, unless one is making progress elsewhere.
func (w *worker) runVirtualMachine() {
	d := &w.c.nbd
	if w.linger(time.Second); time.Since(d.progress) < nbdTakeover {
		return
	}
	d.progress = time.Now()
	vm := &virtualMachine{worker: w, started: time.Now()}
	d.machines = append(d.machines, vm)
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	tolerate(w.command(ctx, vm.serveAndRun))
	vm.stopped = time.Now()
}

func (vm *virtualMachine) serveAndRun(ctx context.Context, c *sdk.Client, _ *sdk.Volume) error {
	export, err := nbdimage.Export(ctx, c, nbdImageName, nbdimage.Options{Logger: vm.c.logger(vm.name)})
	if err != nil {
		return err
	}
	open := export.Open
	export.Open = func(ctx context.Context, resume bool) (nbd.Device, func(), error) {
		dev, release, err := open(ctx, resume)
		vm.fenced = errors.Is(err, ashlar.Fenced)
		return dev, release, err
	}
	server, err := nbd.New(nbd.Config{Exports: []nbd.Export{export}, Logger: vm.c.logger(vm.name)})
	if err != nil {
		return err
	}
	addr := vm.name + ":10809"
	ln, err := vm.c.net.Listen(vm.name, addr)
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	serving, stop := context.WithCancel(context.Background())
	defer stop()
	wg.Go(func() { _ = server.Serve(serving, ln) }) // it ends with the context
	vm.nbd.dial = func(ctx context.Context) (net.Conn, error) { return vm.c.net.Dialer(vm.name)(ctx, addr) }
	defer vm.nbd.close()
	// QEMU exits if its first connection fails.
	if err := vm.nbd.try(nbdRequest{Command: nbdRead}, nil, askTimeout); err != nil {
		return err
	}
	for !vm.fenced && vm.think() {
		vm.step()
	}
	if vm.fenced && !slices.ContainsFunc(vm.c.nbd.machines, func(o *virtualMachine) bool {
		return o != vm && o.wrote && (o.stopped.IsZero() || o.stopped.After(vm.started))
	}) {
		vm.wrong("the NBD server of %s has given up its image, although no other host has written", vm.name)
	}
	vm.c.trace.add("the virtual machine of %s stops; fenced: %v", vm.name, vm.fenced)
	return nil
}

// step makes one request.
func (vm *virtualMachine) step() {
	d, block := &vm.c.nbd, vm.rng.IntN(nbdBlocks)
	r := nbdRequest{Offset: uint64(block) * ashlar.ChunkSizeImage}
	switch n := vm.rng.IntN(200); {
	case n == 0: // an idle owner clears its writer record
		vm.linger(15 * time.Second)
	case n < 90:
		least, data := d.durable[block], make([]byte, history.BlockSize)
		if vm.do(r, data) && slices.Min(history.Values(data)) < least && !vm.isAmbiguous(d.inode, r.Offset) {
			vm.wrong("NBD block %d has the values %v at %v, although value %d was durable", block, history.Values(data), vm.c.trace.Now(), least)
		}
	case n < 150:
		d.values++
		value, into := d.values, &vm.unsynced
		if r.Command, vm.wrote = nbdWrite, true; n < 100 {
			r.Flags, into = nbdFUA, &d.durable
		}
		if vm.do(r, blockOf(value)) {
			into[block] = max(into[block], value)
		}
	default:
		if vm.do(nbdRequest{Command: nbdFlush}, nil) {
			for i, value := range vm.unsynced {
				d.durable[i] = max(d.durable[i], value)
			}
		}
		clear(vm.unsynced[:])
	}
}

// do resends a request until the server answers, and reports whether it has succeeded.
func (vm *virtualMachine) do(r nbdRequest, data []byte) bool {
	for !vm.fenced && !isClosed(vm.stop) {
		timeout := 2 * askTimeout
		if vm.rng.IntN(50) == 0 { // the connection breaks during the request
			timeout = time.Duration(vm.rng.Int64N(int64(2 * time.Millisecond)))
		}
		err := vm.nbd.try(r, data, timeout)
		vm.c.trace.add("NBD request %d of %s at %d: %v", r.Command, vm.name, r.Offset, err)
		if err == nil || errors.Is(err, errNBDFailed) {
			vm.c.nbd.progress = time.Now()
			return !tolerate(err)
		}
		vm.linger(time.Millisecond << vm.rng.IntN(10))
	}
	return false
}
