// Package namespacetest plays the leader for the tests of package namespace and the packages above it, and checks
// their invariants.
package namespacetest

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// World is a state with one session and the leader's side of things.
type World struct {
	Mem              metatest.Mem
	Env              meta.Env
	Opens            metatest.Opens
	LayerChangesDone bool // all groups have made every layer change
	Frozen           ashlar.LayerID
	Session          ashlar.SessionID
	seq              uint64
	lowest           uint64
	Cred             ashlar.Cred
	Root             ashlar.Inode
	Note             string
	Batch            []metatest.Write // of the last operation
}

// NewWorld returns a cluster with one volume, "main".
func NewWorld(t testing.TB) *World {
	w := &World{Opens: metatest.Opens{}}
	w.Env = meta.Env{
		Now: 1000, Opens: w.Opens, Placer: metatest.Groups(8), Space: metatest.Free{Total: 1 << 40, Left: 1 << 39},
		LayerChangeDone: func(ashlar.LayerID, ashlar.Generation) bool { return w.LayerChangesDone },
	}
	meta.InitCluster(&w.Mem, &meta.Cluster{ID: ashlar.ClusterID{1}, History: 1})
	key.StoreNumber(&w.Mem, key.PoolName("default"), uint32(1))
	s, _, err := session.Make(&w.Mem, w.Env.Now, &session.Request{Name: "test", Incarnation: 7, Nonce: 9})
	if err != nil {
		t.Fatal(err)
	}
	w.Session = s.ID
	w.Mem.Commit()
	r, err := w.Do(&wire.SetVolume{Name: "main"})
	if err != nil {
		t.Fatal(err)
	}
	w.Root = r.(*wire.VolumeReply).Root
	return w
}

// View returns the state with the files of its snapshots.
func (w *World) View() key.Tx {
	return namespace.WithSnapshots(&w.Mem, func(err error) { panic(err) })
}

// Do evaluates an operation under the next sequence and commits its batch.
func (w *World) Do(body wire.Message) (wire.Message, error) {
	o := &wire.Operation{Session: w.Session, Cred: w.Cred, Body: body}
	if wire.Changes(body) {
		w.seq++
		o.Seq, o.Lowest = w.seq, w.seq
	}
	return w.Evaluate(o)
}

// Evaluate evaluates an operation with its own sequence number, and commits its batch.
func (w *World) Evaluate(o *wire.Operation) (wire.Message, error) {
	w.Env.Now += 1000
	reply, note, err := meta.Evaluate(w.View(), &w.Env, o)
	w.Note, w.Batch = note, w.Mem.Batch()
	if err != nil {
		for _, b := range w.Batch {
			if k := key.Kind(b.Key[2]); k != key.KindResult && k != key.KindSession {
				panic(fmt.Sprintf("a refused operation wrote %s: %v", key.String(b.Key), err))
			}
		}
	}
	w.Mem.Commit()
	return reply, err
}

// At finds the inode of a path, or of "@5".
func (w *World) At(path string) ashlar.Inode {
	if n, ok := strings.CutPrefix(path, "@"); ok {
		id, _ := strconv.ParseUint(n, 10, 64)
		return ashlar.InPartition[ashlar.Inode](key.VolumePartition, id)
	}
	ino := w.Root
	for _, name := range strings.Split(strings.Trim(path, "/"), "/") {
		if name == "" {
			continue
		}
		var d namespace.Dentry
		if ok, err := key.Load(&w.Mem, key.Dentry(ino, name), &d); !ok || err != nil {
			return ashlar.InPartition[ashlar.Inode](key.VolumePartition, 99999)
		}
		ino = d.Inode
	}
	return ino
}

// Split finds the directory of a path and returns its last name. {256} in a
// path stands for so many letters.
func (w *World) Split(path string) (ashlar.Inode, string) {
	if i := strings.IndexByte(path, '{'); i >= 0 {
		j := strings.IndexByte(path, '}')
		n, _ := strconv.Atoi(path[i+1 : j])
		path = path[:i] + strings.Repeat("x", n) + path[j+1:]
	}
	i := strings.LastIndexByte(path, '/')
	return w.At(path[:i]), path[i+1:]
}

// Load reads an inode.
func (w *World) Load(ino ashlar.Inode) *namespace.Inode {
	i := new(namespace.Inode)
	_, _ = key.Load(&w.Mem, key.Inode(ino), i)
	i.Attr.Inode = ino
	return i
}

// File returns a request that creates a file in the root.
func (w *World) File(name string) *wire.Make {
	return &wire.Make{Parent: w.Root, Name: name, Type: ashlar.TypeFile, Mode: 0o644, Exclusive: true}
}

// State lists the keys of a kind, or all but results.
func (w *World) State(kind string) string {
	var b strings.Builder
	w.Mem.Scan(nil, []byte{0xff}, func(k, _ []byte) bool {
		s := key.String(k)
		if kind == "" && key.Kind(k[2]) != key.KindResult || kind != "" && strings.Contains(s, "/"+kind+"/") {
			b.WriteString(s + "\n")
		}
		return true
	})
	return b.String()
}

// CountOwners makes one step of the initial count, and reports whether there may be more.
func CountOwners(t *testing.T, mem *metatest.Mem, limit int) bool {
	t.Helper()
	more, err := namespace.CountOwners(mem, limit)
	if err != nil {
		t.Fatal(err)
	}
	mem.Commit()
	return more
}
