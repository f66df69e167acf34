package bucket

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A multipart upload has one staging file. Part n lies at (n-1) * SlotSize, so an upload of equal
// parts is complete without copying. A part that cannot have its slot gets a file of its own.

const (
	// slotGapMax bounds how far a slot may lie beyond the number of claimed slots. The holes before it
	// count towards quotas.
	slotGapMax = 256
	// reapPartsMax is how many parts one commit deletes. A part whose file is open writes about 300 bytes.
	reapPartsMax = 1024
)

// upload is the record of an unfinished upload.
type upload struct {
	Began    int64
	SlotSize uint64
	Slots    uint32 // how many are claimed
	// EarlyNumber and EarlySize describe a part that arrived while SlotSize was unknown. Only the
	// last part is shorter, so a second part of the same size gives the slot size.
	EarlyNumber uint32
	EarlySize   uint64
	Revision    uint64
	Info        wire.ObjectInfo
	Lock        wire.ObjectLock
}

func (u *upload) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.I64(c, &u.Began)
	wire.U64(c, &u.SlotSize)
	wire.U32(c, &u.Slots)
	wire.U32(c, &u.EarlyNumber)
	wire.U64(c, &u.EarlySize)
	wire.U64(c, &u.Revision)
	u.Info.Fields(c)
	u.Lock.Fields(c)
}

func (u *upload) reply(id ashlar.Inode) *wire.Upload {
	return &wire.Upload{ID: id, Began: u.Began, Info: u.Info, Lock: u.Lock, SlotSize: u.SlotSize, Revision: u.Revision}
}

// part is the record of a part number.
type part struct {
	Claimed uint64    // the size for which the slot was granted, 0 if it was not
	Part    wire.Part // its Number is 0 until a part is committed
}

func (p *part) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &p.Claimed)
	p.Part.Fields(c)
}

func (b *bucketOp) uploadKey(name string, id ashlar.Inode) []byte {
	return key.Indexed(key.KindUpload, b.Root, name, uint64(id))
}

func (b *bucketOp) loadUpload(name string, id ashlar.Inode) (*upload, error) {
	u := new(upload)
	ok, err := key.Load(b.ns.Tx, b.uploadKey(name, id), u)
	if err == nil && !ok {
		err = b.ns.Fail(ashlar.NotExist, wire.SubjectUpload)
	}
	return u, err
}

// openUpload returns an upload, if the caller may write to its key.
func (b *bucketOp) openUpload(ref *wire.UploadRef) (*upload, error) {
	u, err := b.loadUpload(ref.Key, ref.Upload)
	if err != nil {
		return nil, err
	}
	s, err := b.writableSlot(ref.Key)
	if err != nil || b.ns.IsRoot() {
		return u, err
	}
	staging, err := b.ns.Child(ref.Upload)
	if err != nil {
		return nil, err
	}
	return u, b.checkOrigin(s, staging, namespace.MayWrite)
}

// writableSlot returns the slot of a key, if the caller may write to its deepest directory.
func (b *bucketOp) writableSlot(name string) (*slot, error) {
	s, err := b.resolve(name)
	if err != nil {
		return nil, err
	}
	return s, b.ns.CheckCreate(s.dir())
}

// beginUpload evaluates wire.BeginUpload.
func (b *bucketOp) beginUpload(m *wire.BeginUpload) (*wire.Upload, error) {
	s, err := b.writableSlot(m.Key)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(b.checkOwnKey(s), b.checkNewLock(m.Lock)); err != nil {
		return nil, err
	}
	i, err := b.ns.NewUnnamedDataFile(s.dir(), s.dir())
	if err != nil {
		return nil, err
	}
	if err := b.ns.ExtendUpload(i, 1, 0); err != nil {
		return nil, err
	}
	i.Attr.Flags |= ashlar.WriteOnce
	b.storeOrigin(s, i)
	b.ns.Put(i)
	u := &upload{Began: b.ns.Env.Now, Info: m.Info, Lock: m.Lock}
	key.Store(b.ns.Tx, b.uploadKey(m.Key, i.Attr.Inode), u)
	b.Uploads++
	b.logKey(m.Key).Text("inode").Inode(i.Attr.Inode)
	return &wire.Upload{ID: i.Attr.Inode, Began: u.Began}, nil
}

// openPart returns an upload, the record of a part number, and the staging file.
func (b *bucketOp) openPart(ref *wire.UploadRef, number uint32) (u *upload, p *part, staging *namespace.Inode, err error) {
	if number == 0 || number > wire.PartsMax {
		return nil, nil, nil, b.ns.Reject(ashlar.Invalid, fmt.Sprintf("the part number must be between 1 and %d", wire.PartsMax))
	}
	if u, err = b.openUpload(ref); err != nil {
		return nil, nil, nil, err
	}
	p = new(part)
	if _, err := key.Load(b.ns.Tx, key.Part(ref.Upload, number), p); err != nil {
		return nil, nil, nil, err
	}
	staging, err = b.ns.Child(ref.Upload)
	return u, p, staging, err
}

// claimPart evaluates wire.ClaimPart.
func (b *bucketOp) claimPart(m *wire.ClaimPart) (*wire.Upload, error) {
	u, p, staging, err := b.openPart(&m.UploadRef, m.Number)
	if err != nil {
		return nil, err
	}
	if m.Size > ashlar.FileSizeMax {
		return nil, b.ns.Reject(ashlar.TooBig, "the part is larger than the maximum file size")
	}
	claim := u.claim(m, p)
	if claim == wire.ClaimGranted {
		if staging.LayerChanging {
			return nil, b.ns.Reject(ashlar.NotReady, "the multipart upload is being completed, and accepts no parts meanwhile")
		}
		end := uint64(m.Number-1)*u.SlotSize + m.Size
		if err := b.ns.ExtendUpload(staging, 1, end); err != nil {
			return nil, err
		}
		switch err := b.ns.SetSize(staging, max(staging.Attr.Size, end)); {
		case ashlar.KindOf(err) == ashlar.Quota: // the part may fit without the holes before its slot
			claim = wire.ClaimRefused
		case err != nil:
			return nil, err
		default:
			b.ns.Put(staging)
			p.Claimed = m.Size
			u.Slots++
			key.Store(b.ns.Tx, key.Part(m.Upload, m.Number), p)
		}
	}
	key.Store(b.ns.Tx, b.uploadKey(m.Key, m.Upload), u)
	b.ns.Log(b.ns.Name).Inode(m.Upload).Number(uint64(m.Number))
	out := u.reply(m.Upload)
	out.Info.Headers, out.Info.Tags = nil, nil
	out.Claim, out.Data, out.Hint, out.UID, out.GID = claim, staging.Object, namespace.FullPath(b.ns.Tx, b.Root), b.ns.Cred.UID, b.ns.Cred.GID
	return out, nil
}

// claim decides whether a part gets its slot, and learns the slot size.
func (u *upload) claim(m *wire.ClaimPart, p *part) wire.Claim {
	if m.Size == 0 || p.Claimed != 0 || m.Number > u.Slots+slotGapMax {
		return wire.ClaimRefused
	}
	if u.SlotSize == 0 {
		if m.Number > 1 && (m.Number == u.EarlyNumber || m.Size != u.EarlySize) {
			if m.Size > u.EarlySize {
				u.EarlyNumber, u.EarlySize = m.Number, m.Size
			}
			return wire.ClaimEarly
		}
		u.SlotSize = m.Size
	}
	if m.Size > u.SlotSize || uint64(m.Number)*u.SlotSize > ashlar.FileSizeMax {
		return wire.ClaimRefused
	}
	return wire.ClaimGranted
}

// commitPart evaluates wire.CommitPart.
func (b *bucketOp) commitPart(m *wire.CommitPart) (*wire.Empty, error) {
	u, p, staging, err := b.openPart(&m.UploadRef, m.Part.Number)
	if err != nil {
		return nil, err
	}
	if err := dropPartFile(b.ns, p.Part.Inode); err != nil {
		return nil, err
	}
	if m.Part.Inode != 0 {
		err = b.keepPartFile(&m.Part, staging)
	} else if m.Part.Size != 0 && m.Part.Size != p.Claimed {
		err = b.ns.Reject(ashlar.Invalid, "no space in the multipart upload was reserved for this part")
	}
	if err != nil {
		return nil, err
	}
	if m.Source != 0 {
		storeRestrictions(b.ns, staging, restrictionsOf(b.ns, staging).with(b.restrictionsOfSource(m.Source)...))
	}
	b.discarded().changesUpload(b.Root, m.Key)
	if p.Part.Modified != 0 {
		b.ns.Env.Discarded.AddKey(key.Part(m.Upload, m.Part.Number))
	}
	p.Part = m.Part
	p.Part.Modified = b.ns.Env.Now
	u.Revision++
	key.Store(b.ns.Tx, key.Part(m.Upload, m.Part.Number), p)
	key.Store(b.ns.Tx, b.uploadKey(m.Key, m.Upload), u)
	b.ns.Log(b.ns.Name).Inode(m.Upload).Number(uint64(m.Part.Number))
	return &wire.Empty{}, nil
}

// keepPartFile takes over the staged file of a part.
func (b *bucketOp) keepPartFile(p *wire.Part, staging *namespace.Inode) error {
	i, err := b.takeStaged(p.Inode)
	if err != nil {
		return err
	}
	if err := b.ns.CheckSize(i, p.Size); err != nil {
		return err
	}
	if err := b.ns.ChargeTo(i, staging); err != nil {
		return err
	}
	if err := b.ns.ChownIfFits(i, i.Attr.UID, staging.Attr.GID); err != nil {
		return err
	}
	if err := b.ns.SetSize(i, p.Size); err != nil {
		return err
	}
	b.ns.Put(i)
	return nil
}

// dropPartFile deletes the file of a part or the staging file, unless ino is 0.
func dropPartFile(o *namespace.Op, ino ashlar.Inode) error {
	if ino == 0 {
		return nil
	}
	i, err := o.Child(ino)
	if err == nil {
		o.Release(i)
	}
	return err
}

// listParts evaluates wire.ListParts.
func (b *bucketOp) listParts(m *wire.ListParts) (*wire.Upload, error) {
	u, err := b.openUpload(&m.UploadRef)
	if err != nil {
		return nil, err
	}
	out := u.reply(m.Upload)
	_, hi := key.Range64(key.KindPart, m.Upload)
	b.ns.Tx.Scan(key.Part(m.Upload, min(m.After, wire.PartsMax)+1), hi, func(_, v []byte) bool {
		var p part
		switch err = key.Decode(v, &p); {
		case p.Part.Number == 0:
		case len(out.Parts) == int(m.Limit):
			out.More = true
		default:
			out.Parts = append(out.Parts, p.Part)
		}
		return err == nil && !out.More
	})
	return out, err
}

// abortUpload evaluates wire.AbortUpload.
func (b *bucketOp) abortUpload(m *wire.AbortUpload) (*wire.Empty, error) {
	if _, err := b.openUpload(&m.UploadRef); err != nil {
		return nil, err
	}
	b.logKey(m.Key)
	b.discarded().changesUpload(b.Root, m.Key)
	b.ns.Env.Discarded.AddKey(b.uploadKey(m.Key, m.Upload))
	return &wire.Empty{}, b.endUpload(m.Key, m.Upload, reapPartsMax)
}

// completeUpload ends the upload from which a new object was assembled.
func (b *bucketOp) completeUpload(m *wire.PutObject) error {
	u, err := b.loadUpload(m.Key, m.Info.Upload)
	if err != nil {
		return err
	}
	if u.Revision != m.Revision {
		return b.ns.Reject(ashlar.Busy, "another part was uploaded while the multipart upload was being completed")
	}
	b.ns.IgnoreQuotas = true // the parts were charged
	return b.endUpload(m.Key, m.Info.Upload, reapPartsMax)
}

// endUpload deletes an upload and up to limit of its parts. ReapUpload deletes the rest.
func (b *bucketOp) endUpload(name string, id ashlar.Inode, limit int) error {
	b.ns.Tx.Delete(b.uploadKey(name, id))
	b.Uploads--
	if err := dropPartFile(b.ns, id); err != nil {
		return err
	}
	more, err := dropParts(b.ns, id, b.ns.Steps(limit))
	if more {
		key.StoreMark(b.ns.Tx, key.EndedUpload(id))
	}
	return err
}

// dropParts deletes up to limit parts of an upload, and reports whether there may be more.
func dropParts(o *namespace.Op, id ashlar.Inode, limit int) (more bool, err error) {
	var numbers []uint32
	var files []ashlar.Inode
	lo, hi := key.Range64(key.KindPart, id)
	o.Tx.Scan(lo, hi, func(k, v []byte) bool {
		var p part
		err = key.Decode(v, &p)
		numbers, files = append(numbers, key.PartNumber(k)), append(files, p.Part.Inode)
		return err == nil && len(numbers) < limit
	})
	for n := 0; n < len(numbers) && err == nil; n++ {
		o.Tx.Delete(key.Part(id, numbers[n]))
		err = dropPartFile(o, files[n])
	}
	return len(numbers) == limit, err
}

// EndedUpload returns an upload whose parts are still to be deleted, or 0.
func EndedUpload(tx key.Tx) (id ashlar.Inode) {
	lo, hi := key.Range(key.VolumePartition, key.KindEndedUpload)
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		id = ashlar.Inode(key.Tail64(k, 0))
		return false
	})
	return id
}

// ReapUpload deletes a bounded number of the parts of an ended upload.
func ReapUpload(tx key.Tx, now int64, opens namespace.OpenTable, id ashlar.Inode) error {
	o := &namespace.Op{Tx: tx, Env: &namespace.Env{Now: now, Opens: opens}, Name: "reap upload"}
	more, err := dropParts(o, id, reapPartsMax)
	if err != nil {
		return err
	}
	if !more {
		tx.Delete(key.EndedUpload(id))
	}
	return o.Finish()
}

// AbortUpload aborts the first unfinished multipart upload, and reports whether there was one.
func AbortUpload(tx key.Tx, now int64) (found bool, err error) {
	var upload []byte
	lo, hi := key.Range(key.VolumePartition, key.KindUpload)
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		upload = slices.Clone(k)
		return false
	})
	if upload == nil {
		return false, nil
	}
	b := &bucketOp{ns: namespace.OfflineOp(tx, now)}
	lo, hi = key.Range(0, key.KindBucket)
	tx.Scan(lo, hi, func(k, v []byte) bool {
		if err = key.Decode(v, &b.Bucket); err == nil && b.Root == ashlar.Inode(key.Tail64(upload, 0)) {
			b.name = string(key.Tail(k))
		}
		return err == nil && b.name == ""
	})
	if err != nil || b.name == "" {
		return false, ashlar.E(b.ns.Name, ashlar.Corrupt, key.String(upload), err)
	}
	object, id := key.IndexedParts(upload)
	if err := b.endUpload(object, ashlar.Inode(id), reapPartsMax); err != nil {
		return false, err
	}
	key.Store(tx, key.Bucket(b.name), &b.Bucket)
	return true, b.ns.Finish()
}

// PartFile returns the separate file in a record of the kind key.KindPart, or 0.
func PartFile(value []byte) (ashlar.Inode, error) {
	var p part
	err := key.Decode(value, &p)
	return p.Part.Inode, err
}
