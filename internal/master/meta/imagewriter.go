package meta

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The masters only store the writer records of images. Package volume/intent uses them.

// imageLocks starts the names of the locks that the owners of images hold.
const imageLocks = "image/"

var errNoImageWriters error = ashlar.E("record the writer of an image", ashlar.Unsupported, "", errors.New("run `ashlar upgrade finish` first"))

type imageWriterRecord struct{ wire.ImageWriter }

func (r *imageWriterRecord) Fields(c *wire.Codec) {
	key.Version(c, 1)
	r.ImageWriter.Fields(c)
}

func loadImageWriter(tx Tx, ino ashlar.Inode) (*wire.ImageWriter, error) {
	if active, err := key.ActiveCapability(tx); err != nil || active < wire.CapabilityImageWriters {
		return nil, cmp.Or(err, errNoImageWriters)
	}
	var r imageWriterRecord
	_, err := key.Load(tx, key.ImageWriter(ino), &r)
	return &r.ImageWriter, err
}

// setImageWriter evaluates wire.SetImageWriter.
func setImageWriter(tx Tx, env *Env, m *wire.SetImageWriter) (note string, err error) {
	if _, err := loadImageWriter(tx, m.Inode); err != nil {
		return "", err
	}
	e, err := entryOf(tx, env, m.Inode)
	if err != nil {
		return "", err
	}
	if e.Attr.Type != ashlar.TypeFile || wire.InSnapshot(m.Inode) {
		return "", ashlar.E("record the writer of an image", ashlar.Invalid, "", errors.New("the inode is not a writable file"))
	}
	key.Store(tx, key.ImageWriter(m.Inode), &imageWriterRecord{m.Writer})
	return fmt.Sprintf("writer of inode %d", uint64(m.Inode)), nil
}

// noteOldImageWriter changes the record for a client before 0.12.0. If that client owns an image, it
// counts as a writer from the moment when it opens a file for writing.
func noteOldImageWriter(tx Tx, o *wire.Operation) error {
	m, ok := o.Body.(*wire.Open)
	if !ok || !m.Write {
		return nil
	}
	owner := false
	tx.Scan(key.Namer(o.Session, imageLocks), key.Namer(o.Session, imageLocks+"\xff"), func(_, _ []byte) bool {
		owner = true
		return false
	})
	if !owner {
		return nil
	}
	w, err := loadImageWriter(tx, m.Inode)
	if errors.Is(err, ashlar.Unsupported) {
		return nil
	} else if err != nil {
		return err
	}
	w.ID++
	key.Store(tx, key.ImageWriter(m.Inode), &imageWriterRecord{*w})
	return nil
}
