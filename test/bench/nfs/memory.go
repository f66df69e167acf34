package main

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/nfstest"
	"github.com/ashlarfs/ashlar/test/harness"
)

const (
	// memoryMax is what a gateway's process may hold, in MiB.
	memoryMax = 512
	// arriving is how many clients make their files at a time.
	arriving = 64
)

// measureMemory has many clients of a new cluster make files of their own and hold them open; each locks and
// writes one, and then all read all of theirs at once. The gateway's process is a master and a chunkserver, too.
func measureMemory(ctx context.Context, o *options) (missed []string, err error) {
	c, s, err := startCluster(ctx, o.bin, filepath.Join(o.dir, "memory"), nfsPort)
	defer c.Stop()
	if err != nil {
		return nil, err
	}
	before, began := harness.Memory(s.pids[0]), time.Now()
	held := make([][]*nfstest.File, o.clients)
	err = together(arriving, o.clients, func(_, k int) (err error) {
		held[k], err = hold(ctx, s, fmt.Sprint("client", k), o.holds)
		return err
	})
	if err != nil {
		return nil, err
	}
	err = together(o.clients, o.clients, func(_, k int) error {
		p := make([]byte, small)
		for _, f := range held[k] {
			if _, err := f.ReadAt(ctx, p, 0); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	most := harness.Memory(s.pids[0])
	fmt.Printf("%d clients hold %d files each after %.0f s: the gateway's node held %.0f MiB at most, %.0f before; the other nodes %.0f and %.0f\n",
		o.clients, o.holds, time.Since(began).Seconds(), most, before, harness.Memory(s.pids[1]), harness.Memory(s.pids[2]))
	if most >= memoryMax {
		missed = []string{fmt.Sprintf("memory: %.0f MiB, want under %d", most, memoryMax)}
	}
	return missed, nil
}

// hold returns the open files of a new client, which stays until this process ends.
func hold(ctx context.Context, s *server, name string, n int) (files []*nfstest.File, err error) {
	c, err := s.dial(ctx, name, false)
	if err != nil {
		return nil, err
	}
	dir, err := c.Mkdir(ctx, c.Root(), name, 0o755)
	if err != nil {
		return nil, err
	}
	for k := range max(n, 1) {
		f, err := c.Open(ctx, dir.Handle, fileName(k), nfstest.How{Create: nfstest.Guarded})
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	if err := files[0].TryLock(ctx, nfstest.WriteLock, 0, nfstest.ToEnd); err != nil {
		return nil, err
	}
	return files, files[0].WriteSync(ctx, make([]byte, small), 0)
}
