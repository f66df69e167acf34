// Package idmap finds users and groups by their names or numbers among the accounts of this machine, wherever it has them from.
// It asks getent(1): a program without the C library would see only the files.
package idmap

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/ashlarfs/ashlar"
)

const (
	// fresh is after how long an answer is asked for again, while it is still given, and stale after how long it is not.
	fresh = time.Minute
	stale = 10 * time.Minute
	// namesMax is how many answers are kept, askingMax how many are asked for at a time, and askMax for how long.
	namesMax  = 1 << 14
	askingMax = 8
	askMax    = 10 * time.Second
)

// Map remembers what the machine has said.
type Map struct {
	// getent returns a line of a database, "" if there is none.
	getent func(ctx context.Context, database, name string) (string, error)
	asking chan struct{}

	mu    sync.Mutex
	known map[question]*answer
}

type question struct {
	database, name string
	byID           bool // name is the number of a user
}

// answer is guarded by Map.mu.
type answer struct {
	cred   *ashlar.Cred
	at     time.Time
	err    error         // of the last try
	coming chan struct{} // nil unless it is being asked for
}

// New returns a Map that knows nobody yet.
func New() *Map {
	return &Map{getent: getent, asking: make(chan struct{}, askingMax), known: map[question]*answer{}}
}

// User returns a user with all groups, nil if there is none. It must not be changed.
func (m *Map) User(ctx context.Context, name string) (*ashlar.Cred, error) {
	return m.find(ctx, question{database: "passwd", name: name})
}

// UserByID is User for the number of a user.
func (m *Map) UserByID(ctx context.Context, uid uint32) (*ashlar.Cred, error) {
	return m.find(ctx, question{database: "passwd", name: strconv.FormatUint(uint64(uid), 10), byID: true})
}

// Group is User for a group, of which GID is set.
func (m *Map) Group(ctx context.Context, name string) (*ashlar.Cred, error) {
	return m.find(ctx, question{database: "group", name: name})
}

func (m *Map) find(ctx context.Context, q question) (*ashlar.Cred, error) {
	if q.name == "" || len(q.name) > ashlar.NameMax || strings.ContainsFunc(q.name, unicode.IsControl) {
		return nil, nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	a := m.known[q]
	if a == nil {
		for other := range m.known {
			if len(m.known) < namesMax {
				break
			}
			delete(m.known, other)
		}
		a = new(answer)
		m.known[q] = a
	}
	age := time.Since(a.at)
	if age > fresh && a.coming == nil {
		a.coming = make(chan struct{})
		go m.renew(q, a)
	}
	if age <= stale {
		return a.cred, nil
	}
	coming := a.coming
	m.mu.Unlock()
	select {
	case <-coming:
	case <-ctx.Done():
	}
	m.mu.Lock()
	if err := errors.Join(ctx.Err(), a.err); err != nil {
		return nil, err
	}
	return a.cred, nil
}

func (m *Map) renew(q question, a *answer) {
	cred, err := m.ask(q)
	m.mu.Lock()
	defer m.mu.Unlock()
	if a.err = err; err == nil {
		a.cred, a.at = cred, time.Now()
	}
	close(a.coming)
	a.coming = nil
}

func (m *Map) ask(q question) (*ashlar.Cred, error) {
	ctx, cancel := context.WithTimeout(context.Background(), askMax)
	defer cancel()
	select {
	case m.asking <- struct{}{}:
		defer func() { <-m.asking }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	line, err := m.getent(ctx, q.database, q.name)
	fields := strings.Split(line, ":")
	// getent takes "0" for a number. A directory may answer with a name in another case, or with its domain.
	if err != nil || len(fields) < 4 || !q.byID && numeric(q.name) && fields[0] != q.name {
		return nil, err
	}
	number := func(s string) uint32 {
		n, failed := strconv.ParseUint(s, 10, 32)
		err = errors.Join(err, failed)
		return uint32(n)
	}
	if q.database == "group" {
		gid := number(fields[2])
		return &ashlar.Cred{GID: gid}, err
	}
	line, err = m.getent(ctx, "initgroups", fields[0])
	cred := &ashlar.Cred{UID: number(fields[2]), GID: number(fields[3])}
	groups := strings.Fields(strings.TrimPrefix(line, fields[0]))
	for _, g := range groups[:min(len(groups), ashlar.GroupsMax)] {
		cred.Groups = append(cred.Groups, number(g))
	}
	if q.byID && !slices.Contains(cred.Groups, cred.GID) { // as getgrouplist(3), because the caller keeps another primary group
		cred.Groups = append(cred.Groups[:min(len(cred.Groups), ashlar.GroupsMax-1)], cred.GID)
	}
	return cred, err
}

// numeric tells whether strtoul(3) may read all of a name.
func numeric(name string) bool { return strings.Trim(name, " +-0123456789") == "" }

func getent(ctx context.Context, database, name string) (string, error) {
	const noDatabase, noName = 1, 2 // musl's has no initgroups
	out, err := exec.CommandContext(ctx, "getent", database, "--", name).Output()
	exit, exited := errors.AsType[*exec.ExitError](err)
	if err != nil && !errors.Is(err, exec.ErrNotFound) && !(exited && (exit.ExitCode() == noDatabase || exit.ExitCode() == noName)) {
		return "", fmt.Errorf("getent %s: %w", database, err)
	}
	line, _, _ := strings.Cut(string(out), "\n")
	return line, nil
}
