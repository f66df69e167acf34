package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/consensus/wal"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The identity of the generated cluster.
var (
	clusterID     = ashlar.ClusterID{1}
	clusterSecret = []byte("the secret of a generated cluster")
	owner         = ashlar.Cred{UID: 1000, GID: 1000, Checked: true}
)

// served is what a real master achieves on the generated store.
type served struct {
	Start                     time.Duration // until the first answer
	Lookups, Creates, Removes rate
}

// rate describes requests of atOnce callers to random places in the tree.
type rate struct {
	PerSecond     float64
	Median, Worst time.Duration
}

func (r rate) String() string {
	return fmt.Sprintf("%.0f a second, median %.1f ms, slowest %.0f ms", r.PerSecond, ms(r.Median), ms(r.Worst))
}

func storeDir(dir string) string { return filepath.Join(dir, master.StoreDir) }

// withMaster runs a cluster of one master on dir, in this process, and calls fn with a session.
func withMaster(ctx context.Context, dir string, fn func(*masterconn.Conn) error) (err error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	addr := ln.Addr().String()
	id := rpc.Identity{Cluster: clusterID, Role: wire.RoleNode, Name: "m1", Incarnation: 1, Secret: clusterSecret}
	server, peers := rpc.NewServer(id, rpc.ServerOptions{}), rpc.NewClient(id, rpc.ClientOptions{})
	defer peers.Close()
	m, err := master.Start(master.Config{
		Replicas: 2,
		Name:     id.Name, Addr: addr, Cluster: clusterID, Secret: clusterSecret, Dir: dir, Server: server, RPC: peers, CacheBytes: kv.CacheFor(capBytes),
	})
	if err != nil {
		return errors.Join(err, ln.Close())
	}
	go func() { _ = server.Serve(ln) }() // it returns when the server is closed
	defer func() {
		server.Close()
		err = errors.Join(err, m.Stop(ctx))
	}()
	id.Role, id.Name = wire.RoleClient, "scale"
	client := rpc.NewClient(id, rpc.ClientOptions{})
	defer client.Close()
	conn, err := masterconn.Dial(ctx, masterconn.Config{RPC: client, Masters: []string{addr}, Name: id.Name})
	if err != nil {
		return err
	}
	return errors.Join(fn(conn), conn.Close(ctx, true))
}

// found creates the files of a master in dir, without a store.
func found(ctx context.Context, dir string) error {
	if err := withMaster(ctx, dir, func(*masterconn.Conn) error { return nil }); err != nil {
		return err
	}
	return os.RemoveAll(storeDir(dir))
}

// adopt makes the master's log begin above the generated store, as it does after a checkpoint.
func adopt(dir string, applied uint64) error {
	l, st, err := wal.Open(wal.Options{Dir: filepath.Join(dir, master.LogDir, consensus.LogDir), FS: vfs.OS, Cluster: clusterID})
	if err != nil {
		return err
	}
	if applied <= st.Last {
		return errors.Join(errors.New("too few inodes to replace the master's log"), l.Close())
	}
	return errors.Join(l.Append(wal.Batch{Mark: &wal.Mark{Index: applied, Term: st.Hard.Term, Data: st.Mark.Data}}), l.Close())
}

// measure starts the master on the generated tree, and sends it requests.
func (s *served) measure(ctx context.Context, dir string, t *tree) error {
	began := time.Now()
	return withMaster(ctx, dir, func(conn *masterconn.Conn) error {
		if err := conn.Do(ctx, owner, &wire.GetAttr{Inode: t.dirs[0]}, &wire.Entry{}); err != nil {
			return err
		}
		s.Start = time.Since(began)
		files := t.sample(min(requests, t.total/50))
		return errors.Join(
			s.Lookups.measure(t.sample(len(files)), func(f place) error {
				return conn.Do(ctx, owner, &wire.Lookup{Parent: f.dir, Name: f.name}, &wire.Entry{})
			}),
			s.Creates.measure(t.sample(len(files)), func(f place) error { // without chunkservers, a master creates no regular file
				return conn.Do(ctx, owner, &wire.Make{Parent: f.dir, Name: f.name + ".new", Type: ashlar.TypeDir, Mode: 0o755}, &wire.Entry{})
			}),
			s.Removes.measure(files, func(f place) error {
				return conn.Do(ctx, owner, &wire.Remove{Parent: f.dir, Name: f.name}, nil)
			}))
	})
}

// requests is how many of each kind the master gets.
const requests = 20_000

// place is the name of a generated file.
type place struct {
	dir  ashlar.Inode
	name string
}

// sample returns n different files from all over the tree.
func (t *tree) sample(n int) (files []place) {
	for seen := map[place]bool{}; len(files) < n; {
		d := rand.IntN(len(t.dirs))
		if t.files[d] == 0 {
			continue
		}
		if f := (place{t.dirs[d], fileName(rand.IntN(t.files[d]))}); !seen[f] {
			seen[f], files = true, append(files, f)
		}
	}
	return files
}

func (r *rate) measure(files []place, request func(place) error) error {
	took, errs := make(latencies, len(files)), make([]error, atOnce)
	var wg sync.WaitGroup
	began := time.Now()
	for caller := range atOnce {
		wg.Go(func() {
			for i := caller; i < len(files) && errs[caller] == nil; i += atOnce {
				began := time.Now()
				errs[caller] = request(files[i])
				took[i] = time.Since(began)
			}
		})
	}
	wg.Wait()
	*r = rate{float64(len(files)) / time.Since(began).Seconds(), took.median(), took.max()}
	return cmp.Or(errs...)
}
