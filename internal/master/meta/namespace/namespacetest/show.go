package namespacetest

import (
	"fmt"
	"math"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Short returns an inode or layer number without its partition.
func Short[T ~uint64](id T) uint64 { return uint64(id) & (1<<52 - 1) }

// TypeNames has the names of the file types in scripts.
var TypeNames = map[string]ashlar.FileType{
	"fifo": ashlar.TypeFIFO, "char": ashlar.TypeChar, "dir": ashlar.TypeDir, "block": ashlar.TypeBlock,
	"file": ashlar.TypeFile, "symlink": ashlar.TypeSymlink, "socket": ashlar.TypeSocket,
}

func typeName(t ashlar.FileType) string {
	for n, v := range TypeNames {
		if v == t {
			return n
		}
	}
	return "?"
}

func showEntry(e *wire.Entry) string {
	a := &e.Attr
	s := fmt.Sprintf("%s %d mode=%o nlink=%d owner=%d:%d size=%d", typeName(a.Type), Short(a.Inode), a.Mode, a.Nlink, a.UID, a.GID, a.Size)
	if e.Created {
		s = "created " + s
	}
	if a.Rdev != 0 {
		s += fmt.Sprintf(" rdev=%d", a.Rdev)
	}
	if a.Type == ashlar.TypeFile {
		s += fmt.Sprintf(" layer=%d gen=%d %s", Short(e.Object.Layer), e.Object.Gen, showLayout(&e.Object.Layout))
	}
	return s
}

func showLayout(l *ashlar.Layout) string {
	s := fmt.Sprintf("limit=%d", l.Limit)
	for _, seg := range l.Segments {
		s += fmt.Sprintf(" %d:%v", seg.First, seg.Groups)
	}
	return s
}

// Show formats a reply.
func Show(reply wire.Message) string {
	switch r := reply.(type) {
	case *wire.Entry:
		return showEntry(r)
	case *wire.ReserveReply:
		return fmt.Sprintf("at %d: %s", r.Off, showEntry(&r.Entry))
	case *wire.ReadlinkReply:
		return r.Target
	case *wire.ReaddirReply:
		var b strings.Builder
		for _, e := range r.Entries {
			fmt.Fprintf(&b, "%d %s %s %d", e.Cookie, e.Name, typeName(e.Type), Short(e.Inode))
			if r.Plus {
				fmt.Fprintf(&b, " mode=%o", e.Attr.Mode)
			}
			b.WriteByte('\n')
		}
		fmt.Fprintf(&b, "eof=%v parent=%d", r.EOF, Short(r.Parent))
		return b.String()
	case *wire.XattrReply:
		return fmt.Sprintf("%q", r.Value)
	case *wire.ListXattrReply:
		return strings.Join(r.Names, " ")
	case *wire.StatFSReply:
		s := fmt.Sprintf("total=%d free=%d used=%d inodes=%d", r.Total, r.Free, r.Used, r.Inodes)
		if r.Left != math.MaxUint64 {
			s += fmt.Sprintf(" limit=%d left=%d", r.Limit, r.Left)
		}
		if r.InodesLeft != math.MaxUint64 {
			s += fmt.Sprintf(" inodes-left=%d", r.InodesLeft)
		}
		return s
	case *wire.QuotasReply:
		var b strings.Builder
		for _, q := range r.List {
			fmt.Fprintf(&b, "%d %s bytes=%d/%d inodes=%d/%d", q.ID, q.Path, q.Bytes, q.BytesLimit, q.Inodes, q.InodesLimit)
			if q.Counting {
				b.WriteString(" counting")
			}
			b.WriteByte('\n')
		}
		return b.String() + fmt.Sprintf("next=%d", r.Next)
	case *wire.VolumeReply:
		return fmt.Sprintf("volume %d %s root=%d pool=%s %+v", r.ID, r.Name, Short(r.Root), r.Pool, r.Policy)
	case *wire.Empty:
		return "ok"
	}
	return fmt.Sprintf("%T %+v", reply, reply)
}
