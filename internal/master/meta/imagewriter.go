package meta

import (
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The masters only store the writer records of images. Package volume/intent uses them.

type imageWriterRecord struct{ wire.ImageWriter }

func (r *imageWriterRecord) Fields(c *wire.Codec) {
	key.Version(c, 1)
	r.ImageWriter.Fields(c)
}

func loadImageWriter(tx Tx, ino ashlar.Inode) (*wire.ImageWriter, error) {
	var r imageWriterRecord
	_, err := key.Load(tx, key.ImageWriter(ino), &r)
	return &r.ImageWriter, err
}

// setImageWriter evaluates wire.SetImageWriter.
func setImageWriter(tx Tx, env *Env, m *wire.SetImageWriter) (note string, err error) {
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
