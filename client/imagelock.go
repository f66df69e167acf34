package client

import (
	"context"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
)

// Each change of images is one commit of records. It creates its files before that commit, and removes
// obsolete files after it.
//
// A change locks the names of its images in ascending order, and then their pool in the shared mode CW.
// A sweep locks the pool exclusively, so it never finds the files of a change in progress.

func poolLock(pool string) string { return "images/" + pool }

func (n imageName) lock() string { return poolLock(n.pool) + "/" + n.name }

// changeImages calls f while no other client changes any image of a pool.
func (c *Client) changeImages(ctx context.Context, pool string, f func(context.Context) error) error {
	return c.withLock(ctx, poolLock(pool), EX, f)
}

// changeImage calls f with the record of an image, while no other client changes that image.
func (c *Client) changeImage(ctx context.Context, n imageName, f func(context.Context, *imageRecord) error) error {
	return c.changeName(ctx, n, EX, c.withRecord(n, f))
}

// withRecord returns a function that reads the record of an image and passes it to f.
func (c *Client) withRecord(n imageName, f func(context.Context, *imageRecord) error) func(context.Context) error {
	return func(ctx context.Context) error {
		r, err := c.imageRecord(ctx, n)
		if err != nil {
			return err
		}
		return f(ctx, r)
	}
}

// changeName calls f with the locks of an image's name and pool. The image need not exist.
func (c *Client) changeName(ctx context.Context, n imageName, mode LockMode, f func(context.Context) error) error {
	return c.withLock(ctx, n.lock(), mode, func(ctx context.Context) error { return c.withLock(ctx, poolLock(n.pool), CW, f) })
}

// changeClone is changeName for a new clone. The clones of one source do not wait for each other.
func (c *Client) changeClone(ctx context.Context, source, clone imageName, f func(context.Context) error) error {
	switch {
	case source.name < clone.name:
		return c.withLock(ctx, source.lock(), PR, func(ctx context.Context) error { return c.changeName(ctx, clone, EX, f) })
	case source.name > clone.name:
		return c.withLock(ctx, clone.lock(), EX, func(ctx context.Context) error { return c.changeName(ctx, source, PR, f) })
	}
	return c.changeName(ctx, clone, EX, f)
}

// withLock calls f under a named lock. Nested calls hold all their locks in one session.
func (c *Client) withLock(ctx context.Context, name string, mode LockMode, f func(context.Context) error) error {
	l, err := c.Lock(ctx, name, mode)
	if errors.Is(err, ashlar.NoLocks) && mode != EX { // the lock has too many holders, so wait for them
		l, err = c.Lock(ctx, name, EX)
	}
	if err != nil {
		return err
	}
	outer := ctx.Value(inSession{})
	return l.during(ctx, func(ctx context.Context) error {
		if outer != nil && outer != l.session {
			return l.wasLost()
		}
		return f(ctx)
	})
}

// withExclusiveLock calls f under an exclusive named lock.
func (c *Client) withExclusiveLock(ctx context.Context, name string, f func(context.Context, *Lock) error) error {
	l, err := c.Lock(ctx, name, EX)
	if err != nil {
		return err
	}
	return l.during(ctx, func(ctx context.Context) error { return f(ctx, l) })
}

// during calls f and releases the lock. The requests of f fail once the lock is lost.
func (l *Lock) during(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancel(context.WithValue(ctx, inSession{}, l.session))
	defer cancel()
	go func() {
		select {
		case <-l.Lost():
			cancel()
		case <-ctx.Done():
		}
	}()
	err := f(ctx)
	if uerr := unlock(l); err != nil || !errors.Is(uerr, ashlar.NoSession) { // all is done if the turn was over only then
		err = errors.Join(err, uerr)
	}
	return err
}

// unlockWait bounds the giving up of a lock; it goes with the session otherwise.
const unlockWait = 5 * time.Second

// unlock gives a lock up, also when the caller's context has ended.
func unlock(l *Lock) error {
	ctx, cancel := context.WithTimeout(context.Background(), unlockWait)
	defer cancel()
	return l.Unlock(ctx)
}
