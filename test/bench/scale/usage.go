package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// usageBar is how long any answer of `ashlar usage` may take.
const usageBar = time.Second

// The generated volume has usageTop directories in its root. Each of their subdirectories has usageLeaf
// files of usageSize bytes.
const (
	usageTop  = 100
	usageLeaf = 10
	usageSize = 10_000
)

// measureUsage times the reports of a master that has just started. It has no chunkservers, so the
// figures leave out their work. In package chunkstore, TestSpaceIsReadFromTheTables measures that with -rows.
func measureUsage(ctx context.Context, r *printer, o *options) error {
	for _, files := range []int{o.files / 10, o.files} {
		dir := filepath.Join(o.dir, "usage")
		if err := found(ctx, dir); err != nil {
			return err
		}
		if err := generateForUsage(dir, files); err != nil {
			return err
		}
		r.title("the used space of %d files in %d directories", files, usageTop+files/usageLeaf)
		err := withMaster(ctx, dir, func(conn *masterconn.Conn) error { return timeUsage(ctx, r, conn, files) })
		if err = errors.Join(err, os.RemoveAll(dir)); err != nil {
			return err
		}
	}
	return nil
}

func generateForUsage(dir string, files int) error {
	store, err := openStore(storeDir(dir))
	if err != nil {
		return err
	}
	l, err := newLeader(store)
	var top [usageTop]ashlar.Inode
	for n := 0; n < usageTop && err == nil; n++ {
		top[n], err = l.mkdir(l.root, fmt.Sprint("top-", n))
	}
	var leaf ashlar.Inode
	for n := 0; n < files && err == nil; n++ {
		if n%usageLeaf == 0 {
			if leaf, err = l.mkdir(top[n/usageLeaf%usageTop], fmt.Sprint("dir-", n)); err != nil {
				break
			}
		}
		if err = l.createSized(leaf, fileName(n)); err == nil && (n%window == 0 || n == files-1) {
			err = l.apply()
		}
	}
	if err == nil {
		_, err = store.Flushed()
	}
	if err == nil {
		err = adopt(dir, store.Applied())
	}
	return errors.Join(err, store.Close())
}

// createSized makes a file of usageSize bytes.
func (l *leader) createSized(parent ashlar.Inode, name string) error {
	reply, err := l.change(&wire.Make{Parent: parent, Name: name, Type: ashlar.TypeFile, Mode: 0o644, Exclusive: true})
	if err != nil {
		return err
	}
	e := reply.(*wire.Entry)
	_, err = l.change(&wire.Commit{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen, Size: usageSize})
	return err
}

func timeUsage(ctx context.Context, r *printer, conn *masterconn.Conn, files int) error {
	var took latencies
	var u report.Usage
	ask := func(m wire.GetUsage) (await uint64, err error) {
		var reply wire.UsageReply
		began := time.Now()
		if m.By, m.Volume = string(report.UsageByDirectory), "main"; m.Limit == 0 {
			m.Limit = usageTop
		}
		if err := conn.Leader().Call(ctx, &m, &reply); err != nil {
			return 0, err
		}
		took, u = append(took, time.Since(began)), report.Usage{}
		return reply.Await, json.Unmarshal(reply.JSON, &u)
	}
	await := func(m wire.GetUsage) (err error) {
		for ; err == nil && (m.Refresh || m.Await != 0); m.Refresh = false {
			m.Await, err = ask(m)
		}
		return err
	}
	before, began := heap(), time.Now()
	if _, err := ask(wire.GetUsage{}); err != nil {
		return err
	}
	r.say("the first answer after %.0f ms has the state %q, and %d of the inodes", ms(took[0]), u.State, u.Total.Files)
	if err := await(wire.GetUsage{Await: 1}); err != nil { // any measurement of this leader
		return err
	}
	first := time.Since(began)
	began = time.Now()
	if err := await(wire.GetUsage{Refresh: true}); err != nil {
		return err
	}
	r.say("the first measurement is complete after %.2f s, a later one takes %.2f s, and the heap with the block cache has grown by %.0f MiB",
		first.Seconds(), time.Since(began).Seconds(), mib(heap()-before))
	if want := uint64(files) * usageSize; u.Total.Size != want || len(u.Entries) != usageTop {
		return fmt.Errorf("%d bytes are counted in %d directories, and %d were made in %d", u.Total.Size, len(u.Entries), want, usageTop)
	}
	waited := len(took)
	for n := range usageTop {
		if _, err := ask(wire.GetUsage{Path: fmt.Sprint("top-", n), Limit: report.UsageEntriesMax}); err != nil {
			return err
		}
	}
	r.say("a later answer with %d directories: median %.1f ms", len(u.Entries), ms(took[waited:].median()))
	r.atMost("slowest answer", ms(took.max()), ms(usageBar), "ms")
	return nil
}

// heap returns the bytes of the reachable objects of this process.
func heap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
