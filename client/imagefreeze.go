package client

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// freeze returns a temporary snapshot of a live image, or nil if the image has only holes. The snapshot is a
// file without a name, which the masters delete when it is closed or the session ends.
func (i *Image) freeze(ctx context.Context) (*Image, error) {
	c, cred := i.c, ashlar.Cred{Checked: true}
	source, isFile := i.d.(*fileDevice)
	if isFile {
		cred = source.v.cred
		if err := source.usable(ctx); err != nil {
			return nil, err
		}
	}
	session, err := i.session(ctx)
	if err != nil {
		return nil, err
	}
	var e wire.Entry
	err = i.unlessReplaced(c.meta.DoIn(ctx, session, cred, &wire.CloneTemporary{Source: i.inode}, &e))
	if err != nil || e.Attr.Inode == 0 {
		return nil, err
	}
	frozen := &Image{c: c, inode: e.Attr.Inode, info: i.Info()}
	if isFile {
		err = frozen.openFile(ctx, source.v, "", true)
	} else {
		err = frozen.openData(ctx, session, min(i.Size(), e.Attr.Size), true) // an interrupted resize leaves a larger file
	}
	if err != nil {
		return nil, err
	}
	return frozen, nil
}
