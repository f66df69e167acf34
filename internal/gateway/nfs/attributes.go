package nfs

import (
	"bytes"
	"math/bits"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/ace"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

// bitmap is a set of attributes, by number.
type bitmap [3]uint32

func bitsOf(numbers ...int) (b bitmap) {
	for _, n := range numbers {
		b.set(n)
	}
	return b
}

func (b *bitmap) set(n int)     { b[n/32] |= 1 << (n % 32) }
func (b bitmap) has(n int) bool { return b[n/32]&(1<<(n%32)) != 0 }

func (b bitmap) and(o bitmap) bitmap     { return bitmap{b[0] & o[0], b[1] & o[1], b[2] & o[2]} }
func (b bitmap) without(o bitmap) bitmap { return bitmap{b[0] &^ o[0], b[1] &^ o[1], b[2] &^ o[2]} }

// readBitmap reads a set; more is set if it has attributes that none of these bits is for.
func readBitmap(r *xdr.Reader) (b bitmap, more bool) {
	for i := range r.Count(4) {
		if v := r.Uint32(); i < len(b) {
			b[i] = v
		} else {
			more = more || v != 0
		}
	}
	return b, more
}

func (b bitmap) write(w *xdr.Writer) {
	n := len(b)
	for n > 0 && b[n-1] == 0 {
		n--
	}
	w.Uint32(uint32(n))
	for _, v := range b[:n] {
		w.Uint32(v)
	}
}

// each calls f for every attribute of the set, in the order in which they are sent.
func (b bitmap) each(f func(n int)) {
	for i, v := range b {
		for ; v != 0; v &= v - 1 {
			f(32*i + bits.TrailingZeros32(v))
		}
	}
}

// Numbers of attributes that more than one place names.
const (
	attrSize        = 4
	attrSupported   = 0
	attrType        = 1
	attrChange      = 3
	attrError       = 11
	attrHandle      = 19
	attrFileID      = 20
	attrMountedOn   = 55
	attrACL         = 12
	attrCreated     = 50
	attrMode        = 33
	attrOwner       = 36
	attrGroup       = 37
	attrAccessed    = 47
	attrSetAccessed = 48
	attrModified    = 53
	attrSetModified = 54
	attrExclusive   = 75
	attrModeMask    = 74
	attrModeUmask   = 81
)

// Sets of attributes.
var (
	readable = bitsOf(attrSupported, attrType, 2, attrChange, attrSize, 5, 6, 7, 8, 9, 10, attrError, attrACL, 13, 15, 16, 17, 18, attrHandle, attrFileID, 21, 22, 23,
		26, 27, 28, 29, 30, 31, attrMode, 34, 35, attrOwner, attrGroup, 41, 42, 43, 44, 45, attrAccessed, attrCreated, 51, 52, attrModified, attrMountedOn, attrExclusive)
	writable = bitsOf(attrSize, attrACL, attrCreated, attrMode, attrOwner, attrGroup, attrSetAccessed, attrSetModified, attrModeMask)
	// Those of minor version 2.
	readable2 = bitsOf(77, 79, 82, attrOpenArguments)
	writable2 = bitsOf(attrModeUmask, attrDelegatedAccess, attrDelegatedModify)
	// ofSpace are those that the masters count for.
	ofSpace = bitsOf(21, 22, 23, 42, 43, 44)
	// ofEntry are those that a directory has with a name.
	ofEntry = bitsOf(attrType, attrError, attrFileID, attrMountedOn)
	// byVerifier are those in which an exclusive create keeps its verifier.
	byVerifier = bitsOf(attrSetAccessed, attrSetModified)
)

// supported returns which attributes there are to be read, and to be set.
func (c *compound) supported() (read, set bitmap) {
	read, set = readable, writable
	if c.minor >= 2 {
		for i := range read {
			read[i] |= readable2[i]
			set[i] |= writable2[i]
		}
	}
	return read, set
}

// attr returns the attributes of a node.
func (c *request) attr(n *node) (a ashlar.Attr, st status) {
	switch {
	case n.none():
		return a, errNoFileHandle
	case n.above != nil:
		return ashlar.Attr{
			Inode: ashlar.Inode(n.above.id), Type: ashlar.TypeDir, Mode: 0o555, Nlink: 2, Size: ashlar.DirectorySize,
			Ctime: int64(c.exports.revision),
		}, ok
	}
	a, err := n.export.fs.GetAttr(c.ctx, n.checked(), n.ino)
	if err == nil && a.Gen != n.gen {
		err = ashlar.Stale
	}
	if err != nil {
		return a, c.statusOf(err)
	}
	n.export.fs.Shown(&a)
	return a, ok
}

// types are file types as clients number them.
var types = map[ashlar.FileType]uint32{
	ashlar.TypeFile: 1, ashlar.TypeDir: 2, ashlar.TypeBlock: 3, ashlar.TypeChar: 4, ashlar.TypeSymlink: 5, ashlar.TypeSocket: 6, ashlar.TypeFIFO: 7,
}

// putAttrs writes the attributes of a node that are wanted and that there are.
func (c *compound) putAttrs(want bitmap, n *node, a *ashlar.Attr) status {
	read, set := c.supported()
	if want.and(set.without(read)) != (bitmap{}) { // RFC 8881, 5.5
		return errInval
	}
	want = want.and(read)
	var space space
	var list ace.List
	st := c.checkCachedAttrs(want, a.Inode)
	switch {
	case st != ok || want.and(ofSpace) == (bitmap{}) || n.export == nil:
	case want.has(attrChange):
		space, st = c.cachedSpace(n, a)
	default:
		space, st = c.space(n)
	}
	if st == ok && want.has(attrACL) {
		list, st = c.aclOf(n, a)
	}
	if st != ok {
		return st
	}
	c.putValues(want, func(i int) { c.putAttr(i, n, a, &space, list) })
	return ok
}

// putListed is putAttrs for a name in a list. searched is the status of looking it up: who may not learns no more than
// the directory has, and why if he asks for that (RFC 8881, 18.23.3).
func (c *compound) putListed(want bitmap, n *node, a *ashlar.Attr, searched status) status {
	switch {
	case searched == ok || want.without(ofEntry) == (bitmap{}):
		return c.putAttrs(want, n, a)
	case !want.has(attrError):
		return searched
	}
	c.putValues(want.and(ofEntry), func(i int) {
		if i == attrError {
			c.w.Uint32(uint32(searched))
		} else {
			c.putAttr(i, n, a, nil, nil)
		}
	})
	return ok
}

// putValues writes a fattr4.
func (c *compound) putValues(which bitmap, put func(i int)) {
	which.write(c.w)
	at := c.w.Len()
	c.w.Uint32(0)
	which.each(put)
	c.w.SetUint32(at, uint32(c.w.Len()-at-4))
}

// putAttr writes one attribute (RFC 8881, 5.8).
func (c *compound) putAttr(i int, n *node, a *ashlar.Attr, space *space, list ace.List) {
	w := c.w
	switch i {
	case attrSupported:
		read, set := c.supported()
		for k := range read {
			read[k] |= set[k]
		}
		read.write(w)
	case attrType:
		w.Uint32(types[a.Type])
	case 2, attrError: // handles that last, and no error
		w.Uint32(0)
	case attrChange: // a change of anything changes the time of that
		w.Uint64(uint64(a.Ctime))
	case attrSize:
		w.Uint64(a.Size)
	case 5, 6, 15, 17, 18, 26, 34, 82: // links, times that can be set, names as they are given, extended attributes
		w.Bool(true)
	case 7, 9, 16: // no named attributes; by two exports there may be two handles
		w.Bool(false)
	case 8:
		if n.above != nil {
			w.Uint64(0)
			w.Uint64(0)
			return
		}
		w.Uint64(c.s.fsid)
		w.Uint64(uint64(n.export.volume))
	case 10:
		w.Uint32(uint32(clientstate.Lease / time.Second))
	case attrACL:
		list.Write(w)
	case 13:
		w.Uint32(ace.Supported)
	case attrHandle:
		w.Opaque(c.s.handle(n))
	case attrFileID:
		w.Uint64(n.fileID(a.Inode))
	case attrMountedOn:
		w.Uint64(n.mountedOn(a.Inode))
	case 21, 22:
		w.Uint64(space.filesFree)
	case 23:
		w.Uint64(space.files)
	case 27:
		w.Uint64(ashlar.FileSizeMax)
	case 28:
		w.Uint32(ashlar.LinkMax)
	case 29:
		w.Uint32(ashlar.NameMax)
	case 30, 31:
		w.Uint64(ioMax)
	case attrMode:
		w.Uint32(uint32(a.Mode))
	case 35:
		w.Uint32(a.Nlink)
	case attrOwner:
		w.Text(strconv.FormatUint(uint64(a.UID), 10))
	case attrGroup:
		w.Text(strconv.FormatUint(uint64(a.GID), 10))
	case 41:
		w.Uint32(unix.Major(uint64(a.Rdev)))
		w.Uint32(unix.Minor(uint64(a.Rdev)))
	case 42:
		w.Uint64(space.available)
	case 43:
		w.Uint64(space.free)
	case 44:
		w.Uint64(space.total)
	case 45:
		w.Uint64(a.Blocks * 512)
	case attrAccessed:
		putTime(w, a.Atime)
	case attrCreated:
		putTime(w, a.Btime)
	case 51:
		putTime(w, 1)
	case 52:
		putTime(w, a.Ctime)
	case attrModified:
		putTime(w, a.Mtime)
	case attrExclusive:
		_, set := c.supported()
		set.without(byVerifier).without(delegatedTimes).write(w)
	case attrOpenArguments:
		c.putOpenArguments()
	case 77:
		w.Uint32(cloneBlock)
	case 79:
		w.Uint32(3) // NFS4_CHANGE_TYPE_IS_TIME_METADATA
	}
}

func putTime(w *xdr.Writer, ns int64) {
	t := time.Unix(0, ns)
	w.Uint64(uint64(t.Unix()))
	w.Uint32(uint32(t.Nanosecond()))
}

func (c *compound) getAttr() status {
	want, _ := readBitmap(c.r)
	if c.r.Err() != nil {
		return errBadXDR
	}
	a, st := c.attr(&c.cur)
	if st != ok {
		return st
	}
	if c.cur.barred {
		want = want.and(ofServer)
	} else if c.returnsLostDelegation() {
		return errAccess
	}
	return c.putAttrs(want, &c.cur, &a)
}

// verify implements VERIFY, which fails unless attributes are as the client says, and NVERIFY, which
// fails if they are.
func (c *compound) verify(same bool) status {
	want, more := readBitmap(c.r)
	told := c.r.Opaque(messageMax)
	read, set := c.supported()
	switch {
	case c.r.Err() != nil:
		return errBadXDR
	case want.and(set.without(read)) != (bitmap{}) || want.has(attrError):
		return errInval
	case more || want.without(read) != (bitmap{}):
		return errAttrNotSupp
	}
	a, st := c.attr(&c.cur)
	if st != ok {
		return st
	}
	at := c.w.Len()
	st = c.putAttrs(want, &c.cur, &a)
	r := xdr.NewReader(c.w.Bytes()[at:])
	readBitmap(&r)
	equal := bytes.Equal(r.Opaque(messageMax), told)
	c.w.Truncate(at)
	switch {
	case st != ok:
		return st
	case equal && !same:
		return errSame
	case !equal && same:
		return errNotSame
	}
	return ok
}
