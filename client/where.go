package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Info describes where the data of a file or image is stored.
type Info struct {
	Attr   ashlar.Attr       // attributes of the file
	Layer  ashlar.LayerID    // the layer that receives writes
	Gen    ashlar.Generation // generation of that layer
	Layout ashlar.Layout     // maps offsets to chunks and placement groups
	Chunks []Chunk           // chunks that may hold data, in order
	Groups []ashlar.Group    // placement groups of Chunks, without duplicates
}

// Chunk is one chunk of a file or image.
type Chunk struct {
	Index uint32      // position among the chunks of the file
	Len   uint32      // bytes that belong to the file, or that hold data of the image
	Group ashlar.PGID // placement group that stores the chunk
}

// Info returns the chunks of a file and the placement groups that store their replicas.
func (v *Volume) Info(name string) (*Info, error) {
	i, err := v.info(name)
	if err != nil {
		return nil, pathError("info", name, err)
	}
	return i, nil
}

// Where returns the allocated chunks of the image and the placement groups that store their
// replicas.
func (i *Image) Where(ctx context.Context) (*Info, error) {
	var e wire.Entry
	if err := i.c.do(ctx, &wire.GetAttr{Inode: i.inode}, &e); err != nil {
		return nil, err
	}
	out := &Info{Attr: e.Attr, Layer: e.Object.Layer, Gen: e.Object.Gen, Layout: e.Object.Layout}
	runs, err := i.Data(ctx, 0, i.Size())
	if err != nil {
		return nil, err
	}
	chunks := map[uint32]*Chunk{}
	for _, r := range runs {
		for off := r[0]; off < r[1]; {
			x, err := out.Layout.Locate(off, r[1]-off)
			if err != nil {
				return nil, err
			}
			c := chunks[x.Chunk]
			if c == nil {
				c = &Chunk{Index: x.Chunk, Group: x.Group}
				chunks[x.Chunk] = c
			}
			c.Len += x.Len
			off += uint64(x.Len)
		}
	}
	var ids []ashlar.PGID
	for _, c := range chunks {
		out.Chunks = append(out.Chunks, *c)
		if !slices.Contains(ids, c.Group) {
			ids = append(ids, c.Group)
		}
	}
	slices.SortFunc(out.Chunks, func(a, b Chunk) int { return cmp.Compare(a.Index, b.Index) })
	slices.Sort(ids)
	if len(ids) > 0 {
		out.Groups, err = i.c.Groups(ctx, ids...)
	}
	return out, err
}

// InfoInode is like [Volume.Info], but takes an inode number. Use it for a file that you found
// through a mount. The mount must not have the option ino32.
func (v *Volume) InfoInode(inode ashlar.Inode) (*Info, error) {
	var i *Info
	numbering, err := v.fs.Numbering(v.ctx)
	if err == nil {
		i, err = v.infoInode(numbering.Inode(uint64(inode)))
	}
	if err != nil {
		return nil, pathError("info", fmt.Sprintf("inode %d", inode), err)
	}
	return i, nil
}

func (v *Volume) info(name string) (*Info, error) {
	a, err := v.find(v.ctx, name, true)
	if err != nil {
		return nil, err
	}
	return v.infoInode(a.Inode)
}

func (v *Volume) infoInode(inode ashlar.Inode) (*Info, error) {
	e, err := v.fs.Entry(v.ctx, v.cred, inode)
	if err != nil {
		return nil, err
	}
	a := e.Attr
	out := &Info{Attr: a, Layer: e.Object.Layer, Gen: e.Object.Gen, Layout: e.Object.Layout}
	if a.Type != ashlar.TypeFile {
		return out, nil
	}
	seen := map[ashlar.PGID]bool{}
	var ids []ashlar.PGID
	for c := range out.Layout.Chunks(a.Size) {
		g, ok := out.Layout.Group(c)
		if !ok {
			continue
		}
		n := out.Layout.ChunkLen(c, a.Size)
		if n == 0 {
			continue
		}
		out.Chunks = append(out.Chunks, Chunk{Index: c, Len: n, Group: g})
		if !seen[g] {
			seen[g] = true
			ids = append(ids, g)
		}
	}
	if len(ids) > 0 {
		out.Groups, err = v.c.Groups(v.ctx, ids...)
	}
	return out, err
}

// Groups describes the given placement groups, or all of them if no ID is given.
func (c *Client) Groups(ctx context.Context, ids ...ashlar.PGID) ([]ashlar.Group, error) {
	groups, err := c.groups(ctx, ids)
	if len(ids) > 0 || !errors.Is(err, ashlar.TooBig) {
		return groups, err
	}
	st, err := c.Admin().Status(ctx)
	if err != nil {
		return nil, err
	}
	for _, g := range st.Groups {
		ids = append(ids, ashlar.PGID(g.ID))
	}
	return c.groups(ctx, ids)
}

// groups asks for the groups in as many requests as they need.
func (c *Client) groups(ctx context.Context, ids []ashlar.PGID) (out []ashlar.Group, err error) {
	for first := true; first || len(ids) > 0; first = false {
		var r wire.GroupsReply
		page := ids[:min(len(ids), wire.GroupsMax)]
		if err := c.do(ctx, &wire.GetGroups{Groups: page}, &r); err != nil {
			return nil, err
		}
		out, ids = append(out, r.Groups...), ids[len(page):]
	}
	return out, nil
}
