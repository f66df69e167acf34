package stream

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A receiver keeps its state in a directory below /.snapshots. The state is thus part of each
// received snapshot, and a rollback restores it together with the files.
const (
	// mapName is a sparse file. At 8 times the number of a source inode, it has the local inode.
	mapName = "inodes"
	// heldName is a directory for inodes that are between two names.
	heldName = "held"
	// progressName is the extended attribute of the state directory that holds the progress.
	progressName = "user.ashlar.progress"
)

// stateName is unique to a volume, so that the volume can itself be sent to another one.
func stateName(c *client.Client, volume ashlar.VolumeID) string {
	return fmt.Sprintf(".receive-%v-%d", c.Cluster(), volume)
}

// progress describes a transfer that has begun.
type progress struct {
	From string   `json:"from,omitempty"` // ID of the older snapshot
	To   string   `json:"to,omitempty"`   // origin of the newer snapshot
	Next Position `json:"next,omitzero"`  // all earlier records are durable
}

// readProgress returns zero if no transfer is unfinished.
func readProgress(v *client.Volume, dir string, snapshots []client.VolumeSnapshot) (p progress, err error) {
	b, err := v.GetXattr(path.Join(client.SnapshotsDir, dir), progressName)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ashlar.NoAttr) {
		return p, nil
	}
	if err == nil {
		err = json.Unmarshal(b, &p)
	}
	if slices.ContainsFunc(snapshots, func(s client.VolumeSnapshot) bool { return s.Owner == p.To }) {
		return progress{}, err
	}
	return p, err
}

// stateInodes returns the inodes that may change without making the volume differ from its source.
func stateInodes(v *client.Volume, dir string) (inodes []ashlar.Inode, err error) {
	for _, name := range []string{".", dir, dir + "/" + mapName, dir + "/" + heldName} {
		info, err := v.Lstat(path.Join(client.SnapshotsDir, name))
		if err != nil {
			return nil, fmt.Errorf("cannot read the state of earlier transfers: %w", err)
		}
		inodes = append(inodes, info.Sys().(*ashlar.Attr).Inode&inodeMask)
	}
	return inodes, nil
}

type receiveState struct {
	fs        *file.FS
	dir, held ashlar.Inode
	inodes    *file.Handle
}

func openState(ctx context.Context, fs *file.FS, name string) (*receiveState, error) {
	var err error
	mkdir := func(parent ashlar.Inode, name string, mode uint16) ashlar.Inode {
		var a ashlar.Attr
		if err != nil {
			return 0
		}
		if a, err = fs.Lookup(ctx, superuser, parent, name); errors.Is(err, ashlar.NotExist) {
			a, err = fs.Make(ctx, superuser, &wire.Make{Parent: parent, Name: name, Type: ashlar.TypeDir, Mode: mode, Exclusive: true})
		}
		return a.Inode
	}
	s := &receiveState{fs: fs}
	s.dir = mkdir(mkdir(fs.Root(), client.SnapshotsDir, 0o755), name, 0o700)
	if s.held = mkdir(s.dir, heldName, 0o700); err != nil {
		return nil, err
	}
	s.inodes, _, err = fs.Create(ctx, superuser, &wire.Make{Parent: s.dir, Name: mapName, Mode: 0o600}, file.Read|file.Write)
	return s, err
}

func (s *receiveState) close(ctx context.Context) error { return s.inodes.Close(ctx) }

// save makes all writes durable, and then records the progress.
func (s *receiveState) save(ctx context.Context, p progress) error {
	b, err := json.Marshal(p)
	if err == nil {
		err = s.fs.Sync(ctx)
	}
	if err != nil {
		return err
	}
	return s.fs.SetXattr(ctx, superuser, s.dir, progressName, b, 0)
}

func mapOffset(source ashlar.Inode) (uint64, error) {
	if source >= ashlar.FileSizeMax/8 {
		return 0, ashlar.E("receive", ashlar.TooBig, "", fmt.Errorf("inode number %d of the source is too large", source))
	}
	return uint64(source) * 8, nil
}

// local returns the inode that corresponds to one of the source.
func (s *receiveState) local(ctx context.Context, source ashlar.Inode) (ashlar.Inode, error) {
	var b [8]byte
	offset, err := mapOffset(source)
	if err == nil {
		_, err = s.inodes.ReadAt(ctx, b[:], offset)
	}
	local := ashlar.Inode(binary.LittleEndian.Uint64(b[:]))
	if err == nil && local == 0 {
		err = ashlar.E("receive", ashlar.Corrupt, "", fmt.Errorf("the stream refers to inode %d, which the volume has not received; send a full stream to a new volume", source))
	}
	return local, err
}

func (s *receiveState) setLocal(ctx context.Context, source, local ashlar.Inode) error {
	offset, err := mapOffset(source)
	if err != nil {
		return err
	}
	return s.inodes.WriteAt(ctx, binary.LittleEndian.AppendUint64(nil, uint64(local)), offset)
}
