package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// LockMode is the mode of a named lock.
type LockMode = ashlar.LockMode

// The modes of named locks, from the weakest to the strongest. [ashlar.LockMode] has the table of
// compatible modes.
const (
	NL = ashlar.LockNL // null: compatible with every mode
	CR = ashlar.LockCR // concurrent read
	CW = ashlar.LockCW // concurrent write
	PR = ashlar.LockPR // protected read: a shared lock
	PW = ashlar.LockPW // protected write
	EX = ashlar.LockEX // exclusive: compatible only with NL
)

// LockValueMax is the maximum size of the value block of a named lock, in bytes.
const LockValueMax = 64

// LockStatus describes a lock in the result of [Client.Locks].
type LockStatus = ashlar.LockStatus

var (
	errLockLost  = errors.New("the lock was lost because the client's session expired")
	errLockGiven = errors.New("the lock was already released")
)

// Lock is a named lock that the client holds. The lock belongs to the client's session and is
// released when the session ends. Use [Lock.Lost] to detect that. A change of the leading master
// does not affect the lock. Concurrent calls on one Lock run one after another.
type Lock struct {
	c       masterconn.Sessions
	name    string
	holder  uint64 // tells it from other locks of the session
	session ashlar.SessionID
	ended   <-chan struct{} // closed when that session is over

	lost  chan struct{} // closed when it may be another's soon
	given chan struct{} // closed by Unlock
	turn  chan struct{} // full while a request that changes the lock is under way

	mu       sync.Mutex
	now      wire.NameReply
	unlocked bool // Unlock was called
	released bool // and done; whoever has the turn uses it
}

// Lock acquires a named lock. It waits until mode is compatible with the modes of all other holders
// and all earlier requests have been served, or until ctx ends. The name is 1 to 255 bytes of text.
// You do not need to create a lock before you use it.
func (c *Client) Lock(ctx context.Context, name string, mode LockMode) (*Lock, error) {
	return acquire(ctx, c.locks, name, mode)
}

// TryLock is like [Client.Lock], but does not wait. If the lock is not available, it returns a nil
// Lock and a nil error.
func (c *Client) TryLock(ctx context.Context, name string, mode LockMode) (*Lock, error) {
	return tryAcquire(ctx, c.locks, name, mode)
}

func acquire(ctx context.Context, c masterconn.Sessions, name string, mode LockMode) (*Lock, error) {
	for {
		l, err := newLock(ctx, c, name)
		if err != nil {
			return nil, err
		}
		r, late, err := l.wait(ctx, mode)
		switch {
		case err == nil:
			l.hold(r)
			return l, nil
		case errors.Is(err, errLockLost) && ctx.Err() == nil:
			continue // nothing was held: again under the next session
		case late != nil:
			go l.giveUp(late)
		}
		return nil, err
	}
}

func tryAcquire(ctx context.Context, c masterconn.Sessions, name string, mode LockMode) (*Lock, error) {
	for {
		l, err := newLock(ctx, c, name)
		if err != nil {
			return nil, err
		}
		r, err := l.try(ctx, wire.SetName{Mode: mode})
		switch {
		case errors.Is(err, errLockLost) && ctx.Err() == nil:
			continue
		case err != nil && ctx.Err() != nil: // it may have been granted
			go l.giveUp(nil)
			return nil, err
		case err != nil || !r.Granted:
			return nil, err
		}
		l.hold(r)
		return l, nil
	}
}

// newLock makes a lock of the present session that holds nothing yet.
func newLock(ctx context.Context, c masterconn.Sessions, name string) (*Lock, error) {
	id, ended, err := c.WaitSession(ctx)
	if err != nil {
		return nil, err
	}
	return &Lock{
		c: c, name: name, holder: file.NextWait(), session: id, ended: ended,
		lost: make(chan struct{}), given: make(chan struct{}), turn: make(chan struct{}, 1),
	}, nil
}

// hold takes in that the lock is held.
func (l *Lock) hold(r *wire.NameReply) {
	l.now = *r
	go l.guard()
}

// Name returns the lock's name.
func (l *Lock) Name() string { return l.name }

// Mode returns the mode in which the lock is held, as last confirmed by the masters. While the outcome
// of a failed conversion is unknown, it returns the strongest mode that both outcomes include.
func (l *Lock) Mode() LockMode {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.now.Mode
}

// Value returns the lock's value block as of the last acquisition or conversion. The value becomes
// invalid when the session of a holder in mode PW or EX expires, because that holder may have been
// about to update it. It stays invalid until a holder writes it again.
func (l *Lock) Value() (value []byte, valid bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.now.Value), l.now.Valid
}

// Lost returns a channel that is closed when the client can no longer be sure that it holds the
// lock. This happens when its lease expires because the masters are unreachable, or when its
// session ends. Another client may then acquire the lock, so stop using the resource that it
// protects. The channel is not closed after a call to [Lock.Unlock].
func (l *Lock) Lost() <-chan struct{} { return l.lost }

// LeaseLeft returns how long the client is guaranteed to hold the lock even if it cannot renew its
// lease with the masters. A result of 0 or less means that there is no guarantee.
func (l *Lock) LeaseLeft() time.Duration {
	left := l.c.LeaseLeft()
	if l.c.Session() != l.session { // it is that of a later one
		return 0
	}
	return left
}

// begin waits for the lock's turn; end gives it on.
func (l *Lock) begin(ctx context.Context) error {
	select {
	case l.turn <- struct{}{}:
	case <-ctx.Done():
		return ashlar.E("lock", ashlar.Canceled, l.name, ctx.Err())
	}
	if err := l.usable(); err != nil {
		l.end()
		return err
	}
	return nil
}

func (l *Lock) end() { <-l.turn }

// usable refuses a lock that is lost or was given up.
func (l *Lock) usable() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.unlocked {
		return ashlar.E("lock", ashlar.Invalid, l.name, errLockGiven)
	}
	select {
	case <-l.lost:
		return l.wasLost()
	default:
		return nil
	}
}

func (l *Lock) wasLost() error { return ashlar.E("lock", ashlar.NoSession, l.name, errLockLost) }

// note takes in what the masters say of the lock.
func (l *Lock) note(r *wire.NameReply) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.now.Mode, l.now.Value, l.now.Valid = r.Mode, r.Value, r.Valid
}

// Convert changes the mode of the lock. It waits until the new mode is compatible with all other
// holders, or until ctx ends. The lock stays in its old mode during the wait. A conversion to a
// weaker mode never waits.
//
// If two holders wait for each other's conversions, the later call fails with [ashlar.Deadlock] and
// keeps its old mode. One of the holders must then convert to a weaker mode or unlock. After any
// other error, call [Lock.Mode] to get the current mode.
func (l *Lock) Convert(ctx context.Context, mode LockMode) error {
	if err := checkMode(l.name, mode); err != nil {
		return err
	}
	if err := l.begin(ctx); err != nil {
		return err
	}
	r, late, err := l.wait(ctx, mode)
	if late != nil {
		l.abandonConversion(mode, late)
		return err
	}
	defer l.end()
	if err == nil {
		l.note(r)
	}
	return err
}

// abandonConversion lowers the reported mode until late delivers the outcome of a conversion. It
// then ends the caller's turn.
func (l *Lock) abandonConversion(to LockMode, late <-chan wire.NameReply) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if from := l.now.Mode; min(from, to) == CW && max(from, to) == PR { // neither mode includes the other
		l.now.Mode = CR
	} else {
		l.now.Mode = min(from, to)
	}
	go func() {
		defer l.end()
		if r, ok := <-late; ok {
			l.note(&r)
		}
	}()
}

// TryConvert is like [Lock.Convert], but does not wait. It reports whether the mode was changed.
func (l *Lock) TryConvert(ctx context.Context, mode LockMode) (bool, error) {
	if err := checkMode(l.name, mode); err != nil {
		return false, err
	}
	r, err := l.set(ctx, wire.SetName{Mode: mode})
	return err == nil && r.Granted, err
}

// ConvertWith writes the value block and converts the lock to mode. The lock must be held in mode
// PW or EX, and the new mode must be the same or weaker.
func (l *Lock) ConvertWith(ctx context.Context, mode LockMode, value []byte) error {
	if err := checkMode(l.name, mode); err != nil {
		return err
	}
	if len(value) > LockValueMax {
		return ashlar.E("lock", ashlar.TooBig, l.name, errors.New("a lock value can have at most 64 bytes"))
	}
	_, err := l.set(ctx, wire.SetName{Mode: mode, SetValue: true, Value: value})
	return err
}

// set has its turn with a request that does not wait.
func (l *Lock) set(ctx context.Context, m wire.SetName) (*wire.NameReply, error) {
	if err := l.begin(ctx); err != nil {
		return nil, err
	}
	r, err := l.try(ctx, m)
	if err != nil && ctx.Err() != nil {
		// The withdrawal of an unused ID returns the current mode. The leader refuses m afterwards.
		query := &wire.WaitName{ID: file.NextWait(), Want: wire.SetName{Name: l.name, Holder: l.holder, Mode: m.Mode}}
		l.abandonConversion(m.Mode, l.withdraw(query))
		return nil, err
	}
	defer l.end()
	if err == nil {
		l.note(r)
	}
	return r, err
}

func checkMode(name string, mode LockMode) error {
	if mode < NL || mode > EX {
		return ashlar.E("lock", ashlar.Invalid, name, errors.New("the mode must be NL, CR, CW, PR, PW or EX; use Unlock to release a lock"))
	}
	return nil
}

// Unlock releases the lock. A waiting conversion fails with an error. If the lock was already lost,
// Unlock fails with [ashlar.NoSession], and other clients may have held the lock in the meantime.
//
// If ctx ends first, the lock may still be held. The client then releases it as soon as a master
// responds. Call Unlock again to get the result.
func (l *Lock) Unlock(ctx context.Context) error {
	l.mu.Lock()
	if !l.unlocked {
		l.unlocked = true
		close(l.given)
	}
	l.mu.Unlock()
	done := make(chan error, 1)
	go func() {
		l.turn <- struct{}{}
		defer l.end()
		done <- l.release()
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ashlar.E("unlock", ashlar.Canceled, l.name, ctx.Err())
	}
}

// release gives the lock up, or finds that it is the session that has ended. Whoever
// calls it has the turn.
func (l *Lock) release() error {
	if l.released {
		return nil
	}
	_, err := l.try(context.Background(), wire.SetName{Mode: wire.NoLock})
	l.released = err == nil || errors.Is(err, errLockLost)
	return err
}

// Locks lists the named locks and file locks that are held in the cluster, and then the waiting
// requests.
func (c *Client) Locks(ctx context.Context) ([]LockStatus, error) { return c.Admin().Locks(ctx) }
