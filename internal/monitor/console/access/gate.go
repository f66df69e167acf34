package access

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// How long things hold.
const (
	LinkValid  = 5 * time.Minute
	LoginValid = 12 * time.Hour
	aloneValid = time.Hour // a login that the masters do not know, and so nobody can end
)

const (
	linksMax  = 256 // that a node keeps
	loginsMax = 16  // of one name: the oldest makes room
	sweepMax  = 128 // of logins that are over are deleted with each new one
	// Who signs in or out waits for the masters for tellWait, and the gate for tellTimeout.
	tellWait    = 2 * time.Second
	tellTimeout = time.Minute
)

// ErrLink is the refusal of a link.
var ErrLink = errors.New("this sign-in link was already used, has expired, or belongs to another node")

// Gate lets people in at one node.
type Gate struct {
	docs      ashlar.DocumentStore
	revoked   func(wire.KeyID) bool
	passwords *passwords
	proxies   atomic.Pointer[wire.TrustedProxies]

	mu    sync.Mutex
	state *State
	// By the digests of their tokens: links, logins that are in no document, and those that
	// have signed out whatever the documents say.
	links, alone, ended map[string]Login
}

// NewGate returns a gate that knows no user until it is run.
func NewGate(docs ashlar.DocumentStore, revoked func(wire.KeyID) bool) *Gate {
	return &Gate{
		docs: docs, revoked: revoked, passwords: &passwords{deriving: make(chan struct{}, 1)}, state: &State{},
		links: map[string]Login{}, alone: map[string]Login{}, ended: map[string]Login{},
	}
}

// Run follows the documents until ctx ends.
func (g *Gate) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { g.follow(ctx, wire.ProxiesDocument, g.readProxies) })
	g.follow(ctx, prefix, func(ctx context.Context) (uint64, error) {
		err := g.Refresh(ctx)
		return g.State().revision, err
	})
}

// Proxies returns the trusted HTTP proxies, as they were last read.
func (g *Gate) Proxies() []netip.Prefix {
	if p := g.proxies.Load(); p != nil {
		return p.Networks
	}
	return nil
}

func (g *Gate) readProxies(ctx context.Context) (uint64, error) {
	docs, revision, err := g.docs.Documents(ctx, wire.ProxiesDocument)
	if err == nil {
		g.proxies.Store(new(decode[wire.TrustedProxies](docs, "")[wire.ProxiesDocument]))
	}
	return revision, err
}

// follow calls read now, and after each change of the documents with a prefix.
func (g *Gate) follow(ctx context.Context, prefix string, read func(context.Context) (revision uint64, _ error)) {
	for ctx.Err() == nil {
		revision, err := read(ctx)
		if err == nil {
			_, err = g.docs.WatchDocuments(ctx, prefix, revision)
		}
		if err != nil {
			select {
			case <-ctx.Done():
			case <-time.After(time.Second):
			}
		}
	}
}

// Refresh reads the documents. Every change made before the call is in effect when it returns.
func (g *Gate) Refresh(ctx context.Context) error {
	before := g.State()
	s, err := Read(ctx, g.docs)
	if err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.state != before && g.state.revision > s.revision { // a concurrent call has read a later state
		return nil
	}
	g.state = s
	for id := range s.Logins {
		delete(g.alone, id)
	}
	return nil
}

// State returns what was last read. It must not be changed.
func (g *Gate) State() *State {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state
}

// Informed tells whether the documents were ever read: until then the gate knows only its own links.
func (g *Gate) Informed() bool { return g.State().versions != nil }

func digest(token string) string {
	sum := sha256.Sum256([]byte(token))
	return hex.EncodeToString(sum[:16])
}

func forgetOver(logins map[string]Login) {
	maps.DeleteFunc(logins, func(_ string, l Login) bool { return !time.Now().Before(l.Until) })
}

// Link returns the token of a link, which a key has asked for.
func (g *Gate) Link(name string, role Role, key wire.KeyID) (string, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if forgetOver(g.links); len(g.links) >= linksMax {
		return "", ashlar.E("link", ashlar.Busy, "", fmt.Errorf("the limit of %d unused sign-in links within %v is reached; use one, or wait until one expires", linksMax, LinkValid))
	}
	token := rand.Text()
	g.links[digest(token)] = Login{Name: name, Role: role, Key: key, Until: time.Now().Add(LinkValid)}
	return token, nil
}

// Redeem takes the token of a link, once, and returns that of a login.
func (g *Gate) Redeem(ctx context.Context, link string, from netip.Addr) (Login, string, error) {
	g.mu.Lock()
	forgetOver(g.links)
	l, ok := g.links[digest(link)]
	delete(g.links, digest(link))
	g.mu.Unlock()
	if !ok || g.revoked(l.Key) {
		return Login{}, "", ErrLink
	}
	return l, g.begin(ctx, l, from), nil
}

// Verify checks a password.
func (g *Gate) Verify(ctx context.Context, name, password string, from netip.Addr) (Login, error) {
	if !g.Informed() {
		return Login{}, ErrUninformed
	}
	u := g.State().Users[name]
	if err := g.passwords.check(ctx, name, u, password, from); err != nil {
		return Login{}, err
	}
	return Login{Name: name, Role: u.Role, Salt: u.Salt}, nil
}

// SignIn is Verify, and returns the token of a login.
func (g *Gate) SignIn(ctx context.Context, name, password string, from netip.Addr) (Login, string, error) {
	l, err := g.Verify(ctx, name, password, from)
	if err != nil {
		return Login{}, "", err
	}
	return l, g.begin(ctx, l, from), nil
}

// begin makes a login, for this node alone if the masters do not answer.
func (g *Gate) begin(ctx context.Context, l Login, from netip.Addr) (token string) {
	token = rand.Text()
	l.From, l.Until = from.String(), time.Now().Add(aloneValid)
	g.mu.Lock()
	forgetOver(g.alone)
	for _, id := range surplus(g.alone, l.Name) {
		delete(g.alone, id)
	}
	g.alone[digest(token)] = l
	g.mu.Unlock()

	l.Until = time.Now().Add(LoginValid)
	g.tell(ctx, func(s *State, e edits) error {
		if _, ok := g.Who(token); !ok { // any more
			return nil
		}
		for id, old := range s.Logins {
			if _, ok := s.Current(old); !ok && len(e) < sweepMax {
				e[loginPrefix+id] = nil
			}
		}
		for _, id := range surplus(s.Logins, l.Name) {
			e[loginPrefix+id] = nil
		}
		e[loginPrefix+digest(token)] = l
		return nil
	})
	return token
}

// surplus returns the logins of a name that have to go for one more.
func surplus(logins map[string]Login, name string) []string {
	ids := slices.DeleteFunc(slices.Collect(maps.Keys(logins)), func(id string) bool { return logins[id].Name != name })
	slices.SortFunc(ids, func(a, b string) int { return logins[a].Until.Compare(logins[b].Until) })
	return ids[:min(max(0, len(ids)-loginsMax+1), loginsMax)]
}

// tell changes the documents, and does not wait long for that: what the gate remembers holds without them.
func (g *Gate) tell(ctx context.Context, edit func(*State, edits) error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), tellTimeout)
	go func() {
		defer cancel()
		if change(ctx, g.docs, edit) == nil {
			_ = g.Refresh(ctx) // or Run does
		}
	}()
	select {
	case <-ctx.Done():
	case <-time.After(tellWait):
	}
}

// Who returns the login of a token, if it holds.
func (g *Gate) Who(token string) (Login, bool) {
	id := digest(token)
	g.mu.Lock()
	defer g.mu.Unlock()
	l, ok := g.state.Logins[id]
	if !ok {
		l, ok = g.alone[id]
	}
	if _, ended := g.ended[id]; !ok || ended || l.Salt == "" && g.revoked(l.Key) {
		return Login{}, false
	}
	return g.state.Current(l)
}

// SignOut ends a login: here at once, and at other nodes if the masters answer.
func (g *Gate) SignOut(ctx context.Context, token string) {
	id := digest(token)
	g.mu.Lock()
	forgetOver(g.ended)
	g.ended[id] = Login{Until: time.Now().Add(LoginValid)}
	g.mu.Unlock()
	g.tell(ctx, func(_ *State, e edits) error {
		e[loginPrefix+id] = nil
		return nil
	})
}

// Revoked reports whether the key that requested a sign-in link is revoked. Key 0 stands for the cluster secret.
func Revoked(t *wire.Trust, key wire.KeyID) bool {
	return key == 0 && t.SecretRetired || slices.Contains(t.Revoked, key)
}

// OmitRevoked removes from s each login whose sign-in link came from a key that is now revoked.
// It changes no stored document. call sends a request to the leader.
func (s *State) OmitRevoked(ctx context.Context, call func(ctx context.Context, req, reply wire.Message) error) error {
	if len(s.Logins) == 0 {
		return nil
	}
	var now wire.TrustNow
	if err := call(ctx, &wire.WatchTrust{}, &now); err != nil {
		return err
	}
	maps.DeleteFunc(s.Logins, func(_ string, l Login) bool { return l.Salt == "" && Revoked(&now.Trust, l.Key) })
	return nil
}
