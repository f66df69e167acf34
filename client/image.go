package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/volume/blockdev"
	"github.com/ashlarfs/ashlar/internal/volume/intent"
	"github.com/ashlarfs/ashlar/internal/volume/object"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// OpenImage holds the options of [Client.OpenImage].
type OpenImage struct {
	// ReadOnly opens the image without becoming its owner. Reads see the owner's writes
	// immediately, and fail with [ashlar.Stale] after a rollback or import. Without ReadOnly, the client
	// becomes the owner, and no other client can write to the image.
	ReadOnly bool
	// Wait waits until the current owner closes the image, or until its session has expired and is
	// fenced. Without Wait, opening an owned image fails with [ashlar.Busy], and the error names
	// the owner.
	Wait bool
	// UUID, if set, is the expected UUID of the image or snapshot (see [Client.SourceInfo]). The
	// call fails if the name now refers to a different image.
	UUID string
	// Resume, if set, is an earlier Image through which the caller owned the same image. The call fails
	// with [ashlar.Fenced] if another client has written to the image since, or has rolled it back. Set it
	// if you repeat writes after the session has expired. The check needs a finished upgrade to 0.12.0.
	Resume *Image
	// Remote declares that the caller writes on behalf of other machines, which may keep running when this
	// machine fails. See [Image.Sync].
	Remote bool
	// Ticket, if set, replaces Wait and Resume. The call fails with [ashlar.Fenced] if another client has taken
	// the image since the ticket was issued. On success it sets Ticket.Used, and all other tickets that were
	// issued so far are invalid, except newer ones for a migration. See [ImageTicket.Migration].
	Ticket *ImageTicket
	// WriteThrough makes every WriteAt, CompareAndWrite and Zero wait until its change is on stable storage.
	WriteThrough bool
}

// Image is an open block device image. Offsets and lengths must be multiples of its block size.
// Written data is on every in-sync replica when WriteAt returns, and on stable storage after Sync.
//
// An open image belongs to the client's session. If the session expires, calls fail with
// [ashlar.NoSession], and you must open the image again.
type Image struct {
	d      device
	c      *Client
	inode  ashlar.Inode
	owner  *Lock       // nil if it is read-only
	intent *intent.Log // likewise

	writeThrough bool
	live         bool        // it is no snapshot, so its data can change
	replaced     atomic.Bool // a rollback or import has given the image other data than d

	limiter atomic.Pointer[imageLimiter] // nil without limits

	closing sync.Once
	closed  chan struct{} // created by Close under mu, and closed when the image is released
	outcome error         // of the release

	mu      sync.Mutex
	info    ImageInfo
	version uint64 // of the last record that changed has applied
}

// device is what an image is made of: an object, or a file that others may use,
// too.
type device interface {
	Size() uint64
	BlockSize() uint32
	ReadAt(ctx context.Context, p []byte, off uint64) error
	WriteAt(ctx context.Context, p []byte, off uint64, sync bool) error
	CompareAndWrite(ctx context.Context, old, new []byte, off uint64) (equal bool, err error)
	Zero(ctx context.Context, off, n uint64) error
	Sync(ctx context.Context) error
	Data(ctx context.Context, off, n uint64) ([][2]uint64, error)
	Ended() <-chan struct{}

	Resized(size uint64)
	End()
	Close(ctx context.Context) error
}

// OpenImage opens an image, a snapshot or a file as a block device. The name has one of these
// forms:
//
//	[POOL/]NAME           an image
//	[POOL/]NAME@SNAPSHOT  a snapshot, which requires ReadOnly
//	VOLUME:/path          a file in a volume
//
// All I/O on a file fails with [ashlar.Stale] while the file is deleted, or its path leads to another file.
func (c *Client) OpenImage(ctx context.Context, name string, o OpenImage) (*Image, error) {
	i, err := c.openImage(ctx, name, o)
	if err != nil {
		return nil, err
	}
	i.writeThrough = o.WriteThrough
	if !o.ReadOnly {
		if err := i.openIntent(ctx, name, o); err != nil {
			_ = i.Close(ctx) // it continues in the background
			return nil, err
		}
	}
	if n, err := parseImage(name); err == nil && i.Object() != 0 { // a resize may have missed the image while it was being opened
		if now, err := c.imageRecord(ctx, n); err == nil && now.UUID == i.Info().UUID {
			i.changed(now)
		}
	}
	return i, nil
}

func (c *Client) openImage(ctx context.Context, name string, o OpenImage) (*Image, error) {
	if volume, path, ok := strings.Cut(name, ":"); ok {
		return c.openFileImage(ctx, volume, path, o)
	}
	n, err := parseImage(name)
	if err != nil {
		return nil, err
	}
	if n.snapshot != "" && !o.ReadOnly {
		return nil, ashlar.E("open image", ashlar.ReadOnly, name, errors.New("a snapshot cannot be written; open it read-only, or clone it"))
	}
	r, err := c.imageRecord(ctx, n)
	if err != nil {
		return nil, err
	}
	id := r.UUID
	if s := r.Snapshot(n.snapshot); s != nil {
		id = s.UUID
	}
	if err := o.check(id, name); err != nil {
		return nil, err
	}
	i := &Image{c: c, info: r.ImageInfo}
	if !o.ReadOnly {
		if err := r.checkNotIncoming(ctx, "open image"); err != nil {
			return nil, err
		}
		if o.Ticket != nil {
			i.owner, err = c.requestHandover(ctx, r, o.Ticket)
		} else {
			i.owner, err = c.ownImage(ctx, r.UUID, n.String(), o.Wait)
		}
		if err != nil {
			return nil, err
		}
	}
	if err := i.open(ctx, n, o.ReadOnly); err != nil {
		if i.owner != nil {
			err = errors.Join(err, unlock(i.owner))
		}
		return nil, err
	}
	return i, nil
}

// check refuses an image that has the name of the one that is to be opened.
func (o *OpenImage) check(uuid, name string) error {
	if o.UUID != "" && o.UUID != uuid {
		return otherImage(name)
	}
	return nil
}

func otherImage(name string) error {
	return ashlar.E("open image", ashlar.Busy, name, errors.New("the image was deleted or renamed, and its name now refers to a different image; open it again"))
}

// ownImage has the client's session own an image: its named lock passes on only
// when all that a lost owner had sent has landed or is refused (I-7).
func (c *Client) ownImage(ctx context.Context, uuid, name string, wait bool) (*Lock, error) {
	lock := imageLock(uuid)
	if wait {
		return c.Lock(ctx, lock, EX)
	}
	l, err := c.TryLock(ctx, lock, EX)
	if err != nil || l != nil {
		return l, err
	}
	who, err := c.ImageOwner(ctx, uuid)
	if err != nil || who == "" {
		who = "another client"
	}
	return nil, ashlar.E("open image", ashlar.Busy, name, fmt.Errorf("the image is in use by %s", who))
}

// ImageOwner returns the name of the client that owns the image with the given UUID, or "" if the
// image has no owner.
func (c *Client) ImageOwner(ctx context.Context, uuid string) (string, error) {
	if c.rights().Provision { // the key cannot list all locks
		var r wire.ListLocksReply
		if err := c.do(ctx, &wire.GetImageOwner{UUID: uuid}, &r); err != nil || len(r.Locks) == 0 {
			return "", err
		}
		return r.Locks[0].Client, nil
	}
	all, err := c.Locks(ctx)
	for k := range all {
		if all[k].Name == imageLock(uuid) && !all[k].Waiting {
			return all[k].Client, nil
		}
	}
	return "", err
}

// imageLock is the named lock that the owner of an image holds.
func imageLock(uuid string) string { return "image/" + uuid }

// open opens the data of an image that is owned, or needs no owner.
func (i *Image) open(ctx context.Context, n imageName, readOnly bool) error {
	c := i.c
	session, err := i.session(ctx)
	if err != nil {
		return err
	}
	r, err := c.imageRecord(ctx, n) // again: who owned it before may have changed it
	if err != nil {
		return err
	}
	if r.UUID != i.info.UUID { // whose owner this is not
		return otherImage(n.String())
	}
	i.info, i.inode = r.ImageInfo, r.Inode
	size := r.Size
	if n.snapshot != "" {
		s := r.Snapshot(n.snapshot)
		if s == nil {
			return ashlar.E("open image", ashlar.NotExist, n.String(), nil)
		}
		i.inode, size = s.Inode, s.Size
	} else {
		i.live = true
		i.setLimits(r.Limits)
	}
	return i.openData(ctx, session, size, readOnly)
}

// openData opens the file of an image or snapshot.
func (i *Image) openData(ctx context.Context, session ashlar.SessionID, size uint64, readOnly bool) error {
	c := i.c
	if err := c.holdImage(ctx, i.inode); err != nil {
		return err
	}
	var e wire.Entry
	if err := c.meta.DoIn(ctx, session, ashlar.Cred{Checked: true}, &wire.Open{Inode: i.inode, Write: !readOnly}, &e); err != nil {
		go func() { _ = c.letGoImage(context.WithoutCancel(ctx), i.inode) }() // nobody waits for that
		return err
	}
	i.d = blockdev.New(blockdev.Options{
		Data: c.data, Size: size, BlockSize: i.info.BlockSize, ReadOnly: readOnly, Lease: c.locks.LeaseLeft, Clock: c.conf.internal.Clock,
		ObjectLifetime: c.conf.ObjectLifetime,
		Ref: &object.Ref{
			Object: e.Object, Owner: e.Attr.Inode, UID: e.Attr.UID, GID: e.Attr.GID, Mode: e.Attr.Mode, Hint: e.Hint,
		},
		Lookup: func(ctx context.Context) (wire.Object, uint64, error) {
			var e wire.Entry
			err := c.do(ctx, &wire.GetAttr{Inode: i.inode}, &e)
			return e.Object, e.Attr.Size, err
		},
	})
	if err := c.keepImage(i, session); err != nil {
		go func() { _ = c.letGoImage(context.WithoutCancel(ctx), i.inode) }() // nobody waits for that
		return err
	}
	return nil
}

// holdImage notes that a file is about to be opened as an image. Were the masters told after
// that that another one is closed, they would delete the data of both with the file.
func (c *Client) holdImage(ctx context.Context, ino ashlar.Inode) error {
	for {
		c.mu.Lock()
		told := c.releasing[ino]
		if told == nil {
			if c.imageFiles == nil {
				c.imageFiles, c.releasing = map[ashlar.Inode]int{}, map[ashlar.Inode]chan struct{}{}
			}
			c.imageFiles[ino]++
			c.mu.Unlock()
			return nil
		}
		c.mu.Unlock()
		select {
		case <-told:
		case <-ctx.Done():
			return ashlar.E("open image", ashlar.Canceled, "", ctx.Err())
		}
	}
}

// letGoImage undoes holdImage, and tells the masters if it was the last.
func (c *Client) letGoImage(ctx context.Context, ino ashlar.Inode) error {
	c.mu.Lock()
	if c.imageFiles[ino]--; c.imageFiles[ino] > 0 {
		c.mu.Unlock()
		return nil
	}
	delete(c.imageFiles, ino)
	told := make(chan struct{})
	c.releasing[ino] = told
	c.mu.Unlock()
	err := c.do(ctx, &wire.Release{Inodes: []ashlar.Inode{ino}}, nil)
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.releasing, ino)
	close(told)
	return err
}

// session returns the session that an image is opened in: that of its owner.
func (i *Image) session(ctx context.Context) (ashlar.SessionID, error) {
	session, _, err := i.c.locks.WaitSession(ctx)
	if err == nil && i.owner != nil && i.owner.session != session {
		err = i.owner.wasLost()
	}
	return session, err
}

// keepImage has an image end with the session that it was opened in.
func (c *Client) keepImage(i *Image, session ashlar.SessionID) error {
	c.mu.Lock()
	if c.images == nil {
		c.images = map[*Image]bool{}
		go c.watchImages()
	}
	c.images[i] = true
	c.mu.Unlock()
	if c.locks.Session() == session {
		return nil // lost ends it from now on
	}
	c.mu.Lock()
	delete(c.images, i)
	c.mu.Unlock()
	i.d.End()
	return ashlar.E("open image", ashlar.NoSession, i.info.Name, errLockLost)
}

// openImages returns the images that are open.
func (c *Client) openImages() []*Image {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := make([]*Image, 0, len(c.images))
	for i := range c.images {
		out = append(out, i)
	}
	return out
}

// Info returns the most recent description of the image that the client has received.
func (i *Image) Info() ImageInfo {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.info
}

// Object returns a number that identifies the image's data. If two open images have the same
// number, each reads the writes of the other. Object returns 0 for a file that is opened as an
// image.
func (i *Image) Object() uint64 {
	if _, ok := i.d.(*blockdev.Device); !ok {
		return 0
	}
	return uint64(i.inode)
}

// Close syncs the written data, waits for writes in progress and releases the image. If ctx ends
// first, the client still owns the image. It then releases the image in the background, when the
// writes have finished and a master responds. Call Close again to get the result.
func (i *Image) Close(ctx context.Context) error {
	i.closing.Do(func() {
		i.mu.Lock()
		i.closed = make(chan struct{})
		i.setLimits(admin.IOLimits{}) // a closed image would miss a correction of its limits
		i.mu.Unlock()
		go func() {
			defer close(i.closed)
			var synced error
			if i.intent != nil {
				synced = i.intent.Close(ctx) // an image that cannot be synced is still released
			}
			i.outcome = errors.Join(synced, i.close(context.WithoutCancel(ctx)))
		}()
	})
	select {
	case <-i.closed:
		return i.outcome
	case <-ctx.Done():
		return ashlar.E("close image", ashlar.Timeout, i.Info().Name, errors.New("writes are still in progress or the masters are not responding; the image will be released in the background"))
	}
}

// close is Close, which nobody may wait for.
func (i *Image) close(ctx context.Context) error {
	err := i.d.Close(ctx) // whatever it says, nothing is written any more
	if i.intent != nil {
		i.intent.Wait()
	}
	c := i.c
	c.mu.Lock()
	delete(c.images, i)
	c.mu.Unlock()
	if _, plain := i.d.(*blockdev.Device); plain {
		err = errors.Join(err, c.letGoImage(ctx, i.inode))
	}
	if i.owner != nil {
		if lerr := i.owner.Unlock(ctx); !errors.Is(lerr, ashlar.NoSession) { // or it went with the session
			err = errors.Join(err, lerr)
		}
	}
	return err
}
