package bucket

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// slotWait is how long a part waits for another part to show the slot size. After that it is
// stored in a file of its own, and copied when the upload is completed.
const slotWait = time.Second

func (b *Bucket) uploadRef(key string, id ashlar.Inode) wire.UploadRef {
	return wire.UploadRef{BucketRef: b.ref, Key: key, Upload: id}
}

func (b *Bucket) upload(ctx context.Context, m wire.Message) (*wire.Upload, error) {
	out := new(wire.Upload)
	if err := b.s.do(ctx, b.cred, m, out); err != nil {
		return nil, err
	}
	return out, nil
}

// BeginUpload starts a multipart upload. Only ID and Began of the result are set.
func (b *Bucket) BeginUpload(ctx context.Context, m wire.BeginUpload) (*wire.Upload, error) {
	m.BucketRef = b.timedRef()
	return b.upload(ctx, &m)
}

// Parts returns an upload with up to limit of its parts whose numbers are above after.
func (b *Bucket) Parts(ctx context.Context, key string, id ashlar.Inode, after, limit uint32) (*wire.Upload, error) {
	return b.upload(ctx, &wire.ListParts{UploadRef: b.uploadRef(key, id), After: after, Limit: limit})
}

// AbortUpload ends an upload and deletes its parts.
func (b *Bucket) AbortUpload(ctx context.Context, key string, id ashlar.Inode) error {
	return b.s.do(ctx, b.cred, &wire.AbortUpload{UploadRef: b.uploadRef(key, id)}, nil)
}

// Part is a part that is being uploaded. The caller calls Write once, then Commit, and always Discard.
type Part struct {
	// Upload has the checksum algorithm of the upload, but no headers and tags.
	Upload *wire.Upload
	// Source is the file from which the caller copies the part, or 0.
	Source ashlar.Inode

	b      *Bucket
	ref    wire.UploadRef
	number uint32
	size   uint64
	own    *Staged // if the part is not in its slot
}

// BeginPart prepares the upload of a part.
func (b *Bucket) BeginPart(ctx context.Context, key string, id ashlar.Inode, number uint32, size uint64) (*Part, error) {
	p := &Part{b: b, ref: b.uploadRef(key, id), number: number, size: size}
	clk := b.s.store.conf.Clock
	deadline := clk.Now().Add(slotWait)
	for pause := (backoff.Backoff{Min: 5 * time.Millisecond, Max: slotWait / 8}); ; {
		var err error
		if p.Upload, err = b.upload(ctx, &wire.ClaimPart{UploadRef: p.ref, Number: number, Size: size}); err != nil {
			return nil, err
		}
		if p.Upload.Claim != wire.ClaimEarly || !clk.Now().Before(deadline) {
			return p, nil
		}
		if !pause.Wait(ctx, clk) {
			return nil, ctx.Err()
		}
	}
}

// Write stores the data of the part on every replica. It reads the body as Bucket.Write does.
func (p *Part) Write(ctx context.Context, body io.Reader) (err error) {
	u, s := p.Upload, p.b.s
	if u.Claim != wire.ClaimGranted {
		p.own, err = p.b.writeNamed(ctx, p.ref.Key, partHint, body, int64(p.size))
		return err
	}
	if err := s.pin(ctx, u.ID); errors.Is(err, ashlar.Stale) {
		return ashlar.E("upload part", ashlar.NotExist, wire.SubjectUpload, nil)
	} else if err != nil {
		return err
	}
	f := s.newFile(u.ID, writeRef(u.Data, u.Hint, u.UID, u.GID))
	f.name(p.ref.Key)
	if _, err := f.write(ctx, body, uint64(p.number-1)*u.SlotSize, int64(p.size)); err != nil {
		f.abandon()
		return err
	}
	s.unpin(u.ID)
	return nil
}

// partHint is the name that a rebuild from disks gives to a part in a file of its own.
const partHint = ".unfinished-upload-part"

// Commit makes the written data the part with its number.
func (p *Part) Commit(ctx context.Context, etag, checksum string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	m := &wire.CommitPart{UploadRef: p.ref, Part: wire.Part{Number: p.number, Size: p.size, ETag: etag, Checksum: checksum}, Source: p.Source}
	if p.own != nil && p.own.file != nil {
		m.Part.Inode = p.own.file.inode
	}
	err := p.b.s.do(ctx, p.b.cred, m, nil)
	if err == nil && p.own != nil {
		p.own.Discard()
	}
	return err
}

// Discard deletes the data unless it was committed.
func (p *Part) Discard() {
	if p.own != nil {
		p.own.Discard()
	}
}

// placed is a part with its offset in the object.
type placed struct {
	wire.Part
	off uint64
}

// arrange returns the size of an object of the given parts, and the parts that are not at their
// offset in the staging file.
func arrange(u *wire.Upload, parts []wire.Part) (size uint64, misplaced []placed, inPlace bool) {
	for _, p := range parts {
		switch {
		case p.Size == 0:
		case p.Inode == 0 && uint64(p.Number-1)*u.SlotSize == size:
			inPlace = true
		default:
			misplaced = append(misplaced, placed{p, size})
		}
		size += p.Size
	}
	return size, misplaced, inPlace
}

// CopiedBytes returns how much Assemble copies for the given parts.
func CopiedBytes(u *wire.Upload, parts []wire.Part) (n uint64) {
	_, misplaced, _ := arrange(u, parts)
	for _, p := range misplaced {
		n += p.Size
	}
	return n
}

// Assemble stages an object from parts of an upload, in ascending order of their numbers. The caller
// publishes it with Info.Upload and Revision of u. Assemble and Publish fail with Busy if the upload
// has changed since u was read. The caller then starts again with Parts.
//
// The object is a clone of the staging file, so a stalled part cannot write into it later.
func (b *Bucket) Assemble(ctx context.Context, key string, u *wire.Upload, parts []wire.Part) (_ *Staged, err error) {
	defer func() {
		if errors.Is(err, ashlar.Stale) {
			err = ashlar.E("complete upload", ashlar.Busy, key, err)
		}
	}()
	size, misplaced, inPlace := arrange(u, parts)
	s := &Staged{b: b, key: key, size: size}
	if size == 0 {
		return s, nil
	}
	m := wire.StageFiles{Size: size, OfUpload: true, Wide: true}
	if inPlace {
		m.Source = u.ID
	}
	if s.file, err = b.stage(ctx, key, m); err != nil {
		return nil, err
	}
	s.file.name(key)
	for n := 0; n < len(misplaced) && err == nil; n++ {
		err = b.copyPart(ctx, s.file, u, misplaced[n])
	}
	if err == nil && len(misplaced) > 0 { // the parts in place were synced before their commits
		err = s.file.sync(ctx, size)
	}
	if err != nil {
		s.file.abandon()
		return nil, err
	}
	return s, nil
}

// copyPart copies a part to its offset. If the part is deleted meanwhile the copy is wrong, but
// then the revision of the upload has changed, and Publish fails.
func (b *Bucket) copyPart(ctx context.Context, to *file, u *wire.Upload, p placed) error {
	ino, off := p.Inode, uint64(0)
	if ino == 0 {
		ino, off = u.ID, uint64(p.Number-1)*u.SlotSize
	}
	src := b.s.newFile(ino, object.Ref{})
	if _, err := src.refresh(ctx); err != nil {
		return err
	}
	return to.copyFrom(ctx, src, off, p.off, p.Size)
}
