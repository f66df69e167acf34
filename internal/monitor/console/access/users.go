// Package access says who may use the console: users with passwords and roles, links that sign
// in once, and the logins that come of both. All but links are documents of the cluster, of which
// each node's Gate has a copy: a login holds at every node, and while there is no leader.
package access

import (
	"cmp"
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The documents: docs/internals/protocol/documents.md.
const (
	prefix       = "console/"
	userPrefix   = prefix + "user/"
	loginPrefix  = prefix + "login/"
	readOnlyName = prefix + "read-only"
)

// The length of a password, in characters and in bytes.
const (
	PasswordMin = 8
	PasswordMax = 128
)

// rounds is how often PBKDF2 applies HMAC-SHA-256, as OWASP's Password Storage Cheat Sheet has it.
const rounds = 600_000

// Role is what somebody may do.
type Role string

// The roles. Each may do what those before it may.
const (
	Viewer   Role = "viewer"   // looks
	Operator Role = "operator" // does what loses nothing
	Admin    Role = "admin"
)

var roles = []Role{Viewer, Operator, Admin}

// ParseRole reads the name of a role.
func ParseRole(s string) (Role, error) {
	if r := Role(strings.ToLower(s)); slices.Contains(roles, r) {
		return r, nil
	}
	return "", ashlar.E("role", ashlar.Invalid, s, errors.New("the role of a console user must be viewer, operator or admin"))
}

// Includes tells whether r may do what another role may.
func (r Role) Includes(other Role) bool {
	i := slices.Index(roles, other)
	return i >= 0 && slices.Index(roles, r) >= i
}

// User is somebody who has a password.
type User struct {
	Role Role   `json:"role"`
	Salt string `json:"salt"`
	Hash []byte `json:"pbkdf2_sha256"`
}

func (u User) derive(password string) ([]byte, error) {
	return pbkdf2.Key(sha256.New, password, []byte(u.Salt), rounds, sha256.Size)
}

// HasPassword reports whether a password is the user's.
func (u User) HasPassword(password string) bool {
	hash, err := u.derive(password)
	return err == nil && subtle.ConstantTimeCompare(hash, u.Hash) == 1
}

// Login is somebody who has signed in.
type Login struct {
	Name  string    `json:"name"`
	Role  Role      `json:"role"`
	From  string    `json:"from"`
	Until time.Time `json:"until"`
	// Salt is that of the password by which a user came: the login ends with it. Who came by a
	// link has none, and stays as long as the Key that asked for the link; 0 is the secret.
	Salt string     `json:"salt,omitempty"`
	Key  wire.KeyID `json:"key,omitempty"`
}

// Store is where the documents are kept.
type Store interface {
	ashlar.DocumentReader
	PutDocuments(ctx context.Context, docs ...ashlar.Document) error
}

// State is what the documents say.
type State struct {
	Users    map[string]User  // by name
	Logins   map[string]Login // by the digest of their tokens
	ReadOnly bool

	versions map[string]uint64
	revision uint64
}

// Read reads the documents. One that makes no sense lets nobody in.
func Read(ctx context.Context, from ashlar.DocumentReader) (*State, error) {
	docs, revision, err := from.Documents(ctx, prefix)
	if err != nil {
		return nil, err
	}
	s := &State{Users: decode[User](docs, userPrefix), Logins: decode[Login](docs, loginPrefix), versions: map[string]uint64{}, revision: revision}
	for _, d := range docs {
		s.versions[d.Name] = d.Version
	}
	_, s.ReadOnly = s.versions[readOnlyName]
	return s, nil
}

func decode[T any](docs []ashlar.Document, prefix string) map[string]T {
	out := map[string]T{}
	for _, d := range docs {
		var v T
		if name, ok := strings.CutPrefix(d.Name, prefix); ok && json.Unmarshal(d.Value, &v) == nil {
			out[name] = v
		}
	}
	return out
}

// Current returns a login with the role that it has now, and whether it still holds.
func (s *State) Current(l Login) (Login, bool) {
	if l.Salt != "" {
		u := s.Users[l.Name]
		if u.Salt != l.Salt {
			return l, false
		}
		l.Role = u.Role
	}
	return l, l.Role.Includes(Viewer) && time.Now().Before(l.Until)
}

// edits are the new values of documents; nil deletes one.
type edits map[string]any

// change writes what edit makes of the state, again if another was faster.
func change(ctx context.Context, store Store, edit func(*State, edits) error) error {
	for {
		s, err := Read(ctx, store)
		if err != nil {
			return err
		}
		e := edits{}
		if err := edit(s, e); err != nil {
			return err
		}
		var docs []ashlar.Document
		for name, v := range e {
			d := ashlar.Document{Name: name, Version: s.versions[name]}
			if v != nil {
				if d.Value, err = json.Marshal(v); err != nil {
					return err
				}
			}
			if v != nil || d.Version != 0 {
				docs = append(docs, d)
			}
		}
		if len(docs) == 0 {
			return nil
		}
		if err := store.PutDocuments(ctx, docs...); !state.Raced(err) {
			return err
		}
	}
}

// NewUser validates the password of a user, and returns a Viewer who has it.
func NewUser(name, password string) (u User, err error) {
	if utf8.RuneCountInString(password) < PasswordMin || len(password) > PasswordMax || !utf8.ValidString(password) || strings.ContainsAny(password, "\r\n\x00") {
		return u, ashlar.E("user", ashlar.Invalid, name, fmt.Errorf("the password must be one line of UTF-8, with at least %d characters and at most %d bytes", PasswordMin, PasswordMax))
	}
	u = User{Role: Viewer, Salt: rand.Text()}
	u.Hash, err = u.derive(password)
	return u, err
}

// AddUser adds a user, who is a Viewer unless role is given. If the name is taken, it fails with
// [ashlar.Exist], unless the user has this password and role.
func AddUser(ctx context.Context, store Store, name string, role Role, password string) (Role, error) {
	u, err := NewUser(name, password)
	if err != nil {
		return "", err
	}
	if err := u.check(name); err != nil {
		return "", err
	}
	u.Role = cmp.Or(role, Viewer)
	return u.Role, change(ctx, store, func(s *State, e edits) error {
		if old, taken := s.Users[name]; !taken {
			e[userPrefix+name] = u
		} else if old.Role != u.Role || !old.HasPassword(password) {
			return ashlar.E("user", ashlar.Exist, name, nil)
		}
		return nil
	})
}

func (u User) check(name string) error {
	if !config.ValidName(name) {
		return ashlar.E("user", ashlar.Invalid, name, errors.New(config.NameRule))
	}
	if u.Salt == "" || len(u.Hash) != sha256.Size {
		return ashlar.E("user", ashlar.Invalid, name, errors.New("the salt or the hash of the password is incomplete"))
	}
	return nil
}

// StoreUser adds or replaces a user.
func StoreUser(ctx context.Context, store Store, name string, u User) error {
	if err := u.check(name); err != nil {
		return err
	}
	return change(ctx, store, func(_ *State, e edits) error {
		e[userPrefix+name] = u
		return nil
	})
}

// ChangeUser edits an existing user. A new role applies to the user's logins, and a new password ends them.
func ChangeUser(ctx context.Context, store Store, name string, edit func(*User) error) error {
	return change(ctx, store, func(s *State, e edits) error {
		u, err := s.user(name)
		if err == nil {
			err = edit(&u)
		}
		e[userPrefix+name] = u
		return err
	})
}

// RemoveUser removes a user, and ends the user's logins.
func RemoveUser(ctx context.Context, store Store, name string) error {
	return change(ctx, store, func(s *State, e edits) error {
		_, err := s.user(name)
		e[userPrefix+name] = nil
		return err
	})
}

func (s *State) user(name string) (User, error) {
	u, ok := s.Users[name]
	if !ok {
		return u, ashlar.E("user", ashlar.NotExist, name, errors.New("the console has no user with this name"))
	}
	return u, nil
}

// SetReadOnly says whether the consoles of all nodes refuse changes.
func SetReadOnly(ctx context.Context, store Store, on bool) error {
	return change(ctx, store, func(_ *State, e edits) error {
		e[readOnlyName] = nil
		if on {
			e[readOnlyName] = struct{}{}
		}
		return nil
	})
}

// Logout ends the logins of a name.
func Logout(ctx context.Context, store Store, name string) error {
	return change(ctx, store, func(s *State, e edits) error {
		for id, l := range s.Logins {
			if l.Name == name {
				e[loginPrefix+id] = nil
			}
		}
		if len(e) == 0 {
			return ashlar.E("logout", ashlar.NotExist, name, errors.New("no user with this name is signed in"))
		}
		return nil
	})
}
