package namespace

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A staged file is an orphan that its gateway has open. It has the flag ashlar.WriteOnce, so no
// client that guesses its number can get a write grant or an exclusive lease for it.

// newFile returns an empty file without a name that counts towards the same quotas as a new file in dir. The caller
// writes it. The file is in the pool of the directory poolDir.
func (b *bucketOp) newFile(dir, poolDir *Inode) (*Inode, error) {
	vol, err := b.volumeOf(dir)
	if err != nil {
		return nil, err
	}
	bare := &Inode{Volume: dir.Volume, Attr: ashlar.Attr{Inode: poolDir.Attr.Inode, Type: ashlar.TypeDir, Project: dir.Attr.Project}} // to inherit no ACL
	if err := b.countNew(dir); err != nil {
		return nil, err
	}
	bare.Attr.Mode, bare.Attr.GID = dir.Attr.Mode&ashlar.ModeSetgid, dir.Attr.GID
	i, err := b.newInode(&wire.Make{Type: ashlar.TypeFile, Mode: 0o600}, bare, vol)
	if err != nil {
		return nil, err
	}
	i.Attr.Nlink = 0
	return i, nil
}

// newDataFile is newFile for a file that gets data before it has a name.
func (b *bucketOp) newDataFile(dir, poolDir *Inode) (*Inode, error) {
	vol, err := b.volumeOf(dir)
	if err != nil {
		return nil, err
	}
	if err := b.pools().checkUnnamed(poolDir, vol); err != nil {
		return nil, err
	}
	return b.newFile(dir, poolDir)
}

// stageFiles evaluates wire.StageFiles.
func (b *bucketOp) stageFiles(m *wire.StageFiles) (*wire.StagedFiles, error) {
	return b.stageFor(b.root, m)
}

// stageFilesIn evaluates wire.StageFilesIn.
func (b *bucketOp) stageFilesIn(m *wire.StageFilesIn) (*wire.StagedFilesIn, error) {
	dir, pools := b.root, b.pools().recordOf(b.Volume)
	if pools.several() && m.Directory != "" {
		s, err := b.resolve(m.Directory)
		if err != nil {
			return nil, err
		}
		dir = s.dir()
	}
	files, err := b.stageFor(dir, &m.StageFiles)
	if err != nil {
		return nil, err
	}
	return &wire.StagedFilesIn{StagedFiles: *files, SeveralPools: pools.several()}, nil
}

// stageFor creates staged files in the pool of a directory.
func (b *bucketOp) stageFor(poolDir *Inode, m *wire.StageFiles) (*wire.StagedFiles, error) {
	switch {
	case m.Count == 0 || m.Count > wire.StageMax || m.Source != 0 && m.Count != 1:
		return nil, b.reject(ashlar.Invalid, "the number of temporary upload files requested is out of range; this is a bug in the client")
	case m.Size > ashlar.FileSizeMax:
		return nil, b.reject(ashlar.TooBig, "the object is larger than the maximum file size")
	}
	b.env.Together = m.Count > 1
	b.done = m.OfUpload // its parts were charged
	if err := b.charge(b.root.Attr.Project, 0, int64(m.Size)); err != nil {
		return nil, err
	}
	b.add(b.root.Attr.Project, 0, -int64(m.Size))
	// The object's group depends on its directory, which is not known yet.
	if err := b.owners().checkFits(wire.QuotaOwner{ID: b.cred.UID}, 0, int64(m.Size)); err != nil {
		return nil, err
	}
	out := &wire.StagedFiles{Hint: FullPath(b.tx, b.Root), UID: b.cred.UID, GID: b.cred.GID}
	for range m.Count {
		i, err := b.newDataFile(b.root, poolDir)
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
	b.say(b.name).sayInode(out.Files[0].Inode).say("count").sayNumber(uint64(len(out.Files)))
	return out, nil
}

func (b *bucketOp) stage(i *Inode, m *wire.StageFiles) error {
	if m.Source != 0 {
		if err := b.cloneStaged(i, m); err != nil {
			return err
		}
	}
	last := uint32(0)
	if m.Wide || m.Size > uint64(i.Object.Layout.ChunkSize) {
		last = 1
	}
	if err := b.extendUpload(i, last, m.Size); err != nil {
		return err
	}
	i.Attr.Flags |= ashlar.WriteOnce
	key.StoreMark(b.tx, key.Orphan(i.Attr.Inode))
	b.put(i)
	return nil
}

func (b *bucketOp) cloneStaged(i *Inode, m *wire.StageFiles) error {
	src, err := b.file(m.Source)
	switch {
	case err != nil:
		return err
	case src.Volume != i.Volume:
		return b.reject(ashlar.CrossVolume, "the source object is in another volume, so its data cannot be shared with the copy")
	case !m.OfUpload && src.Attr.Version != m.Content:
		return b.reject(ashlar.Conflict, "the source object changed during the copy")
	}
	if err := b.pools().checkSamePool(src, i); err != nil && !m.OfUpload {
		return err
	}
	if err := b.setSize(i, src.Attr.Size); err != nil {
		return err
	}
	heads, err := b.freeze(src)
	if err != nil {
		return err
	}
	return b.share(src, i, heads)
}

// takeStaged returns a staged file, which is no longer an orphan.
func (b *bucketOp) takeStaged(ino ashlar.Inode) (*Inode, error) {
	i, err := b.staged(ino)
	if err == nil {
		b.tx.Delete(key.Orphan(ino))
	}
	return i, err
}

// staged returns a staged file. It is Stale if the masters have reclaimed the file.
func (b *bucketOp) staged(ino ashlar.Inode) (*Inode, error) {
	i, err := b.file(ino)
	if err != nil {
		return nil, err
	}
	_, orphan := b.tx.Get(key.Orphan(ino))
	if !orphan || i.Volume != b.Volume || !i.Attr.IsWriteOnce() || i.Xattrs > 0 {
		return nil, b.reject(ashlar.Stale, "the file with the uploaded data is not an unused temporary file of this bucket's volume")
	}
	return i, nil
}
