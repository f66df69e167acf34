package damage

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/filescan"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// fileList has the affected files, without their names.
type fileList struct {
	byInode               map[ashlar.Inode]*report.DamagedFile
	all                   []report.DamagedFile // sorted by inode
	unreadable, ambiguous status.DamagedFiles

	// searched has the search results that still apply. unknown lists the layers that need a search.
	searched map[ashlar.LayerID]ashlar.Inode
	unknown  []ashlar.LayerID
}

func (l *fileList) file(ino ashlar.Inode) *report.DamagedFile {
	if l.byInode[ino] == nil {
		l.byInode[ino] = &report.DamagedFile{Inode: ino}
	}
	return l.byInode[ino]
}

// owners returns the files of a layer. known is false if that needs a search.
func (f *tracker) owners(tx meta.Tx, id ashlar.LayerID, hint ashlar.Inode) (files []ashlar.Inode, known bool, err error) {
	f.mu.Lock()
	found, searched := f.searched[id]
	f.mu.Unlock()
	files, err = namespace.LayerOwners(tx, id, hint, found)
	_, deleted := tx.Get(key.Deletion(id))
	return files, len(files) > 0 || deleted || searched && found == 0, err
}

// files attributes all reported blocks to files.
func (f *tracker) files(tx meta.Tx) (*fileList, error) {
	l := &fileList{byInode: map[ashlar.Inode]*report.DamagedFile{}, searched: map[ashlar.LayerID]ashlar.Inode{}}
	if err := cmp.Or(f.addUnreadable(tx, l), addAmbiguous(tx, l)); err != nil {
		return nil, err
	}
	for _, ino := range slices.Sorted(maps.Keys(l.byInode)) {
		file := *l.byInode[ino]
		if err := limitToSize(tx, &file); err != nil {
			return nil, err
		}
		l.all = append(l.all, file)
		if file.Unreadable > 0 {
			l.unreadable.Files = append(l.unreadable.Files, file)
		}
		if file.Ambiguous > 0 {
			l.ambiguous.Files = append(l.ambiguous.Files, file)
		}
	}
	return l, nil
}

// limitToSize caps the counts at the file's number of blocks. A chunkserver does not know the size, so it counts
// all blocks of a chunk whose file is lost. A file stays listed even if it is empty.
func limitToSize(tx meta.Tx, file *report.DamagedFile) error {
	var i namespace.Inode
	exists, err := key.Load(tx, key.Inode(file.Inode), &i)
	if exists {
		blocks := max(1, (i.Attr.Size+ashlar.BlockSize-1)/ashlar.BlockSize)
		file.Unreadable, file.Ambiguous = min(file.Unreadable, blocks), min(file.Ambiguous, blocks)
	}
	return err
}

func (f *tracker) addUnreadable(tx meta.Tx, l *fileList) error {
	for _, r := range f.currentReports() {
		l.unreadable.Incomplete = l.unreadable.Incomplete || r.Truncated
		for _, layer := range r.Unreadable {
			owners, known, err := f.owners(tx, layer.Layer, layer.Owner)
			if err != nil {
				return err
			}
			if known {
				l.searched[layer.Layer] = cmp.Or(owners...)
			} else {
				l.unknown, l.unreadable.Incomplete = append(l.unknown, layer.Layer), true
			}
			awaits := slices.DeleteFunc(slices.Clone(layer.Awaits), func(id ashlar.DiskID) bool {
				_, exists := tx.Get(key.Disk(id))
				return !exists
			})
			l.unreadable.Awaits = wire.MergeAwaited(l.unreadable.Awaits, awaits)
			for _, ino := range owners {
				file := l.file(ino)
				file.Unreadable += layer.Blocks
				file.Awaits = wire.MergeAwaited(file.Awaits, awaits)
			}
		}
	}
	return nil
}

// addAmbiguous omits the files in the trash. Their records stay, because they may be restored.
func addAmbiguous(tx meta.Tx, l *fileList) error {
	records, err := loadRecords(tx)
	for _, r := range records {
		switch ino := ashlar.Inode(r.id); {
		case r.id == overflowID:
			l.ambiguous.Incomplete = true
		case r.isLayer:
			l.unknown, l.ambiguous.Incomplete = append(l.unknown, ashlar.LayerID(r.id)), true
		case fileExists(tx, ino) && !namespace.IsTrashed(tx, ino):
			l.file(ino).Ambiguous = r.blocks()
		}
	}
	return err
}

func fileExists(tx meta.Tx, ino ashlar.Inode) bool {
	_, ok := tx.Get(key.Inode(ino))
	return ok
}

func addNames(tx meta.Tx, files []report.DamagedFile) error {
	inodes := make([]ashlar.Inode, len(files))
	for i := range files {
		inodes[i] = files[i].Inode
	}
	names, err := filescan.Names(tx, inodes)
	for i := range files {
		files[i].FileName = names[files[i].Inode]
	}
	return err
}

// searchFiles reads all inodes if the file of a reported layer is unknown.
func (f *tracker) searchFiles(ctx context.Context) error {
	return f.l.Read(func(tx meta.Tx) error {
		list, err := f.files(tx)
		if err != nil || len(list.unknown) == 0 {
			return err
		}
		found, err := namespace.SearchOwners(tx, list.unknown, ctx.Err)
		if err != nil {
			return err
		}
		maps.Copy(found, list.searched)
		f.mu.Lock()
		defer f.mu.Unlock()
		f.searched = found
		return nil
	})
}

// listDamaged serves wire.ListDamaged.
func (f *tracker) listDamaged(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	after := r.Msg.(*wire.ListDamaged).After
	return leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (wire.Message, error) {
		list, err := f.files(tx)
		if err != nil {
			return nil, err
		}
		files := slices.DeleteFunc(list.all, func(file report.DamagedFile) bool { return file.Inode <= after })
		files = files[:min(len(files), wire.DamagedFilesMax)]
		return &wire.DamagedFiles{Files: files, Incomplete: list.unreadable.Incomplete || list.ambiguous.Incomplete}, addNames(tx, files)
	})
}
