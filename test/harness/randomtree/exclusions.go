package randomtree

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// Exclusions are sets of patterns that match some of the names that [Change] uses.
var Exclusions = [][]string{{"a"}, {"/a", "/b/c"}, {"/*/a", "b/c"}, {"c/", "/a/**/b"}}

// ErrWrongStream marks a stream with exclusions that does not lead to the right tree.
var ErrWrongStream = errors.New("the stream is wrong")

// CheckExclusions checks that, without the excluded paths, the changes between two snapshots turn the older into the newer.
func CheckExclusions(ctx context.Context, c *client.Client, volume, from, to string, patterns []string) error {
	exclusions, err := stream.ParseExclusions(patterns)
	if err != nil {
		return err
	}
	send := func(from, to string, t replica) error {
		src, err := stream.OpenVolume(ctx, c, volume, from, to)
		if err != nil {
			return err
		}
		src.Exclude(exclusions)
		t.addRoot(src.Header().Root)
		return errors.Join(src.Send(ctx, stream.Position{}, t.apply), src.Close(ctx))
	}
	got, want := replica{}, replica{}
	if err := send("", from, got); err != nil {
		return err
	}
	if err := errors.Join(send(from, to, got), send("", to, want)); err != nil {
		return err
	}
	if !maps.Equal(got.describe(), want.describe()) {
		return fmt.Errorf("%w: without %q, %s@%s is %v, and the changes gave %v", ErrWrongStream, patterns, volume, to, want.describe(), got.describe())
	}
	return nil
}

// replica is a strict receiver of streams in memory.
type replica map[ashlar.Inode]*replicaInode

type replicaInode struct {
	entries    map[string]ashlar.Inode
	data       []byte
	attributes string
	gone       bool // its other names are about to be removed
}

func (t replica) addRoot(root ashlar.Inode) {
	if t[root] == nil {
		t[root] = &replicaInode{entries: map[string]ashlar.Inode{}}
	}
}

func (t replica) apply(r *stream.Record) error {
	n, dir := t[r.Inode], t[r.Dir]
	exists := n != nil && !n.gone
	switch {
	case r.Kind == stream.Create && !exists && dir != nil && dir.entries[r.Name] == 0:
		t[r.Inode] = &replicaInode{entries: map[string]ashlar.Inode{}, data: make([]byte, r.Size)}
		dir.entries[r.Name] = r.Inode
	case r.Kind == stream.Link && exists && dir != nil && dir.entries[r.Name] == 0:
		dir.entries[r.Name] = r.Inode
	case r.Kind == stream.Unlink && n != nil && dir != nil && dir.entries[r.Name] == r.Inode && (!r.Gone || len(n.entries) == 0):
		delete(dir.entries, r.Name)
		n.gone = r.Gone
	case r.Kind == stream.Resize && exists:
		n.data = append(n.data, make([]byte, r.Size)...)[:r.Size]
	case (r.Kind == stream.Data || r.Kind == stream.Zero) && exists && r.Offset+r.Size <= uint64(len(n.data)):
		clear(n.data[r.Offset:][:r.Size])
		copy(n.data[r.Offset:], r.Data)
	case r.Kind == stream.Attributes && exists:
		n.attributes = fmt.Sprint(r.Mode, r.UID, r.GID, r.Mtime, r.Xattrs)
	case r.Kind == stream.MoreXattrs && exists:
		n.attributes += fmt.Sprint(r.Xattrs)
	default:
		return fmt.Errorf("%w: cannot apply a record of kind %d for inode %d, name %q in directory %d", ErrWrongStream, r.Kind, r.Inode, r.Name, r.Dir)
	}
	return nil
}

func (t replica) describe() map[ashlar.Inode]string {
	out := map[ashlar.Inode]string{}
	for ino, n := range t {
		if !n.gone {
			out[ino] = fmt.Sprintf("%v %x %s", n.entries, sha256.Sum256(n.data), n.attributes)
		}
	}
	return out
}
