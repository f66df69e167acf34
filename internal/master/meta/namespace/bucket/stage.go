package bucket

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A staged file is an orphan that its gateway has open. It has the flag ashlar.WriteOnce, so no
// client that guesses its number can get a write grant or an exclusive lease for it.

// stageFiles evaluates wire.StageFiles.
func (b *bucketOp) stageFiles(m *wire.StageFiles) (*wire.StageFilesReply, error) {
	poolDir, several := b.root, b.ns.SeveralPools(b.Volume) != nil
	if several && m.Directory != "" {
		s, err := b.resolve(m.Directory)
		if err != nil {
			return nil, err
		}
		poolDir = s.dir()
	}
	switch {
	case m.Count == 0 || m.Count > wire.StageMax || m.Source != 0 && m.Count != 1:
		return nil, b.ns.Reject(ashlar.Invalid, "the number of temporary upload files requested is out of range; this is a bug in the client")
	case m.Size > ashlar.FileSizeMax:
		return nil, b.ns.Reject(ashlar.TooBig, "the object is larger than the maximum file size")
	}
	b.ns.Env.Together = m.Count > 1
	b.ns.IgnoreQuotas = m.OfUpload // its parts were charged
	if err := b.ns.CheckQuotas(b.root, int64(m.Size)); err != nil {
		return nil, err
	}
	out := wire.StagedFiles{Hint: namespace.FullPath(b.ns.Tx, b.Root), UID: b.ns.Cred.UID, GID: b.ns.Cred.GID}
	for range m.Count {
		i, err := b.ns.NewUnnamedDataFile(b.root, poolDir)
		if ashlar.KindOf(err) == ashlar.Quota && len(out.Files) > 0 {
			break
		}
		if err == nil {
			err = b.stage(i, m)
		}
		if err != nil {
			return nil, err
		}
		out.Files = append(out.Files, wire.StagedFile{Inode: i.Attr.Inode, Data: i.Object})
	}
	b.ns.Log(b.ns.Name).Inode(out.Files[0].Inode).Text("count").Number(uint64(len(out.Files)))
	return &wire.StageFilesReply{StagedFiles: out, SeveralPools: several}, nil
}

func (b *bucketOp) stage(i *namespace.Inode, m *wire.StageFiles) error {
	if m.Source != 0 {
		if err := b.cloneStaged(i, m); err != nil {
			return err
		}
	}
	last := uint32(0)
	if m.Wide || m.Size > uint64(i.Object.Layout.ChunkSize) {
		last = 1
	}
	if err := b.ns.ExtendUpload(i, last, m.Size); err != nil {
		return err
	}
	i.Attr.Flags |= ashlar.WriteOnce
	key.StoreMark(b.ns.Tx, key.Orphan(i.Attr.Inode))
	b.ns.Put(i)
	return nil
}

func (b *bucketOp) cloneStaged(i *namespace.Inode, m *wire.StageFiles) error {
	src, err := b.ns.File(m.Source)
	switch {
	case err != nil:
		return err
	case src.Volume != i.Volume:
		return b.ns.Reject(ashlar.CrossVolume, "the source object is in another volume, so its data cannot be shared with the copy")
	case !m.OfUpload && src.Attr.Version != m.Content:
		return b.ns.Reject(ashlar.Conflict, "the source object changed during the copy")
	}
	if err := b.ns.CheckSamePool(src, i); err != nil && !m.OfUpload {
		return err
	}
	return b.ns.CloneData(src, i)
}

// takeStaged returns a staged file, which is no longer an orphan.
func (b *bucketOp) takeStaged(ino ashlar.Inode) (*namespace.Inode, error) {
	i, err := b.staged(ino)
	if err == nil {
		b.ns.Tx.Delete(key.Orphan(ino))
	}
	return i, err
}

// staged returns a staged file. It is Stale if the masters have reclaimed the file.
func (b *bucketOp) staged(ino ashlar.Inode) (*namespace.Inode, error) {
	i, err := b.ns.File(ino)
	if err != nil {
		return nil, err
	}
	_, orphan := b.ns.Tx.Get(key.Orphan(ino))
	if !orphan || i.Volume != b.Volume || !i.Attr.IsWriteOnce() || i.Xattrs > 0 {
		return nil, b.ns.Reject(ashlar.Stale, "the file with the uploaded data is not an unused temporary file of this bucket's volume")
	}
	return i, nil
}
