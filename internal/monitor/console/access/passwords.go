package access

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// turnTimeout is how long a password waits to be looked at.
const turnTimeout = 5 * time.Second

// The refusals of a password. None tells whether there is such a user.
var (
	ErrPassword   = errors.New("the name or the password is wrong")
	ErrUninformed = errors.New("this node cannot check passwords, because it has not reached a leader since it started; sign in with a link from `ashlar console login`")
	ErrGuesses    = errors.New("too many wrong passwords: try again in a moment")
)

// passwords checks them, on one processor at most.
type passwords struct {
	guesses  socket.Guesses
	deriving chan struct{}
	right    sync.Map // by name, the proof that was: scrapers send their password with every request
}

type proof struct{ salt, digest string }

// check takes as long for the zero User, who has no password, as for another.
func (p *passwords) check(ctx context.Context, name string, u User, password string, from netip.Addr) error {
	ctx, cancel := context.WithTimeout(ctx, turnTimeout)
	defer cancel()
	noGuess, ok := p.guesses.Turn(ctx, from)
	if !ok {
		return ErrGuesses
	}
	given := proof{u.Salt, digest(u.Salt + password)}
	if known, _ := p.right.Load(name); known != given {
		select {
		case p.deriving <- struct{}{}:
			defer func() { <-p.deriving }()
		case <-ctx.Done():
			return ErrGuesses
		}
		if !u.HasPassword(password) {
			return ErrPassword
		}
		p.right.Store(name, given)
	}
	noGuess()
	return nil
}
