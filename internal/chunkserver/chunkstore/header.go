package chunkstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// RestoreHeader writes the header of a chunk anew if it is damaged, by what
// another member says of the chunk. Its records and data stay. A record that
// is damaged too makes its blocks Lost, as ever, and so does a blank one
// that may have been written. Of a chunk whose file is gone all blocks that may have been
// written are Lost. The chunk counts as changed in epoch. It may be done at
// any time: writes to the chunk fail until then.
func (d *Disk) RestoreHeader(k Key, size uint32, origin wire.Origin, epoch ashlar.Epoch) error {
	if !validChunkSize(size) {
		return ashlar.E("restore header of", ashlar.Invalid, k.String(), errors.New("invalid chunk size"))
	}
	c := d.handles.acquire(k)
	defer d.handles.release(c)
	err := d.open(c)
	if !HeaderDamaged(err) {
		return err
	}
	c.wmu.Lock()
	defer c.wmu.Unlock()
	if c.state.Load() != unopened {
		return nil // somebody else did it
	}
	if h := origin.Hint; len(h) > HintMax {
		origin.Hint = h[len(h)-HintMax:]
	}
	if err := d.markDirty(c); err != nil {
		return err
	}
	if err := d.catalog.changing(k, epoch, true); err != nil {
		return err
	}
	h := chunkHeader{cluster: d.id.cluster, key: k, size: size, origin: origin, changed: epoch}
	f, err := d.fs.Open(d.chunkPath(k))
	if errors.Is(err, fs.ErrNotExist) {
		return d.remake(c, &h)
	}
	if err != nil {
		return d.ioErr("open", k, err)
	}
	defer f.Close()
	if err := d.loseZeros(c, f, size, epoch); err != nil {
		return err
	}
	b := make([]byte, recordsOff)
	h.encode(b)
	if _, err := f.WriteAt(b, 0); err != nil {
		return d.ioErr("write header of", k, err)
	}
	if err := f.Flush(); err != nil { // as before every closing: handles.leave
		return d.lose(err)
	}
	return nil
}

// loseZeros makes the blocks Lost whose records may have been zeroed, durably: the
// header must not be there before. c.wmu must be held.
func (d *Disk) loseZeros(c *chunk, f vfs.File, size uint32, epoch ashlar.Epoch) error {
	b := make([]byte, recordSize*int(size/ashlar.RegionSize))
	if _, err := f.ReadAt(b, recordsOff); err != nil && !errors.Is(err, io.EOF) {
		return d.ioErr("read records of", c.key, err)
	}
	lost, known := region{states: allLost, epoch: epoch}, d.catalog.about(c.key)
	for i := 0; i < len(b); i += recordSize {
		if isZero(b[i:i+recordSize]) && known.mayHave(i/recordSize) {
			lost.encode(b[i:], c.salt, i/recordSize)
		}
	}
	if _, err := f.WriteAt(b, recordsOff); err != nil {
		return d.ioErr("write records of", c.key, err)
	}
	if err := f.Sync(); err != nil {
		return d.lose(err)
	}
	return nil
}

// vanished is what is said of a chunk whose file is gone, which nobody removed through
// this disk: not that it was never written. If the disk's identity is gone as well it
// was unmounted, or emptied, and is lost.
func (d *Disk) vanished(c *chunk, err error) error {
	if _, serr := d.fs.Stat(path.Join(d.dir, identityName)); errors.Is(serr, fs.ErrNotExist) {
		return d.lose(fmt.Errorf("the files of the disk have disappeared; check that it is still mounted: %w", err))
	}
	return d.headerDamage(c, err)
}

// ForgetMissing takes a chunk whose file is gone out of the catalog, so that it is absent. It
// does nothing if the chunk has a file.
func (d *Disk) ForgetMissing(k Key) error {
	c := d.handles.acquire(k)
	defer d.handles.release(c)
	c.wmu.Lock()
	defer c.wmu.Unlock()
	if _, err := d.fs.Stat(d.chunkPath(k)); !errors.Is(err, fs.ErrNotExist) || c.state.Load() != unopened {
		return nil
	}
	if err := d.removeFile(k); err != nil {
		return d.ioErr("remove", k, err)
	}
	d.healed.Add(d.rot.gone(k))
	return nil
}

// remadeSuffix is of the name of a chunk's file that is being made anew.
const remadeSuffix = ".new"

// remake makes the file of a chunk anew that is gone. It has its name only when it is
// whole: one without a header would count as never written after a crash. c.wmu must be
// held.
func (d *Disk) remake(c *chunk, h *chunkHeader) error {
	regions := int(h.size / ashlar.RegionSize)
	b := make([]byte, recordOff(regions))
	h.encode(b)
	lost := region{states: allLost, epoch: h.changed}
	for i := range lost.sums {
		lost.sums[i] = noData
	}
	known, end := d.catalog.about(c.key), 0
	for i := range regions {
		if known.mayHave(i) {
			lost.encode(b[recordOff(i):], c.salt, i)
			end = i + 1
		}
	}
	err := d.place(c.key, b[:recordOff(end)])
	if err == nil {
		d.rot.emptied(c.key)
	}
	return err
}

// asideSuffix is of the name of a chunk's file that was set aside.
const asideSuffix = ".old"

// Forsake makes a chunk one with a damaged header: so it is on every other disk, and an
// absent one would read as zeros. RestoreHeader undoes it. A copy that is here, and may be
// an old one, is set aside for whoever wants to see what the chunk once held.
func (d *Disk) Forsake(k Key, epoch ashlar.Epoch) error {
	c, err := d.lockForWrite(k)
	if HeaderDamaged(err) {
		return nil
	}
	if err != nil {
		return err
	}
	defer d.unlock(c)
	if err := d.markDirty(c); err != nil {
		return err
	}
	if c.state.Load() != absent {
		if err := d.setAside(c); err != nil {
			return err
		}
	}
	b := make([]byte, recordsOff)
	(&chunkHeader{cluster: d.id.cluster, key: k, changed: epoch}).encode(b)
	if err := d.place(k, b); err != nil {
		return err
	}
	d.handles.forget(c) // who comes next reads it
	return d.catalog.changing(k, epoch, false)
}

// setAside gives a chunk's file a name that is none of a chunk. c.wmu must be held.
func (d *Disk) setAside(c *chunk) error {
	nd := d.nameDir(c.key.Group, slotOf(c.key.Layer))
	nd.mu.Lock()
	defer nd.mu.Unlock()
	name := nd.path + "/" + chunkName(c.key)
	if err := d.fs.Rename(name, name+asideSuffix); err != nil {
		return d.ioErr("set aside", c.key, err)
	}
	nd.changes++
	d.healed.Add(d.rot.gone(c.key))
	d.log.Warn("the only replica of a chunk may be outdated; its file was renamed and kept for manual recovery", "chunk", c.key.String(), "file", name+asideSuffix)
	return nil
}

// Preserve sets a copy of a chunk aside if an import is about to replace blocks that have data here
// by Lost ones. The data may be old, but it is all that is left. A copy that exists is kept.
func (d *Disk) Preserve(k Key, in *wire.Copy) error {
	states, _, err := d.Sums(k)
	if err != nil {
		return nil // nothing here can be read either
	}
	first, loses := int(in.Off/block), false
	for i, s := range in.States {
		loses = loses || s == Lost && first+i < len(states) && states[first+i] == Data
	}
	name := d.chunkPath(k)
	if _, err := d.fs.Stat(name + asideSuffix); !loses || err == nil {
		return nil
	}
	err = d.copyFile(name, name+remadeSuffix)
	if err == nil {
		err = d.fs.Rename(name+remadeSuffix, name+asideSuffix)
	}
	if err == nil {
		err = d.fs.SyncDir(path.Dir(name))
	}
	if err != nil {
		return d.ioErr("set aside", k, err)
	}
	d.log.Warn("blocks are lost on every in-sync replica; an older version of the chunk was kept in a separate file", "chunk", k.String(), "file", name+asideSuffix)
	return nil
}

// copyFile makes a sparse copy of a file durable, but for its name. Unreadable parts become zeros.
func (d *Disk) copyFile(from, to string) error {
	src, err := d.fs.Open(from)
	if err != nil {
		return err
	}
	defer src.Close()
	dst, err := d.fs.Create(to)
	if err != nil {
		return err
	}
	size, err := src.Size()
	b := make([]byte, ashlar.RegionSize)
	for off := int64(0); off < size && err == nil; off += int64(len(b)) {
		if n, _ := src.ReadAt(b, off); !bytes.Equal(b[:n], emptyRegion[:n]) {
			_, err = dst.WriteAt(b[:n], off)
		}
	}
	if err == nil {
		err = dst.Sync()
	}
	return errors.Join(err, dst.Close())
}

// place makes the file of a chunk, which has its name once it is whole.
func (d *Disk) place(k Key, b []byte) error {
	nd := d.nameDir(k.Group, slotOf(k.Layer))
	nd.mu.Lock()
	defer nd.mu.Unlock()
	name := nd.path + "/" + chunkName(k)
	err := d.fs.MkdirAll(nd.path)
	if err == nil {
		nd.newParents = true
		err = d.writeFile(name+remadeSuffix, b)
	}
	if err == nil {
		err = d.fs.Rename(name+remadeSuffix, name)
	}
	if err != nil {
		return d.ioErr("recreate file of", k, err)
	}
	nd.changes++
	d.unborn.Delete(k)
	e, err := d.catalog.present(k, false)
	if err == nil {
		d.catalog.unpin(e)
	}
	return err
}

// writeFile makes a file durable, but for its name.
func (d *Disk) writeFile(name string, b []byte) error {
	f, err := d.fs.Create(name)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, 0)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// HeaderDamaged tells whether an error says that the header of a chunk is
// damaged, so that nothing of the chunk can be used before RestoreHeader.
func HeaderDamaged(err error) bool {
	var damage *Damage
	return errors.As(err, &damage) && damage.Header
}

// FileGone tells whether an error says that of a chunk, which should be there, not even
// the file is.
func FileGone(err error) bool {
	var damage *Damage
	return errors.As(err, &damage) && damage.Header && errors.Is(damage.Err, fs.ErrNotExist)
}
