package master

import (
	"sync"

	"github.com/ashlarfs/ashlar"
)

// openTable is who has which file open: the leader's memory, told by opens and
// hellos. While a session's hello is awaited it answers that everything is
// open.
type openTable struct {
	mu      sync.Mutex
	by      map[ashlar.SessionID]map[ashlar.Inode]struct{}
	of      map[ashlar.Inode]map[ashlar.SessionID]struct{}
	awaited map[ashlar.SessionID]bool
	pending pendingOpens
}

func (t *openTable) init() {
	t.by = map[ashlar.SessionID]map[ashlar.Inode]struct{}{}
	t.of = map[ashlar.Inode]map[ashlar.SessionID]struct{}{}
	t.awaited = map[ashlar.SessionID]bool{}
}

func (t *openTable) IsOpen(ino ashlar.Inode) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.awaited) > 0 || len(t.of[ino]) > 0
}

func (t *openTable) OpenElsewhere(ino ashlar.Inode, by ashlar.SessionID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.awaited) > 0 {
		return true
	}
	n := len(t.of[ino])
	if _, own := t.of[ino][by]; own {
		n--
	}
	return n > 0
}

// has reports whether a session has registered an inode as open.
func (t *openTable) has(s ashlar.SessionID, ino ashlar.Inode) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, ok := t.of[ino][s]
	return ok
}

// newest returns the newest session that has registered an inode as open, 0 if none has.
func (t *openTable) newest(ino ashlar.Inode) (newest ashlar.SessionID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for s := range t.of[ino] {
		newest = max(newest, s)
	}
	return newest
}

func (t *openTable) complete() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.awaited) == 0
}

func (t *openTable) await(s ashlar.SessionID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.awaited[s] = true
}

func (t *openTable) add(s ashlar.SessionID, ino ashlar.Inode) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.addLocked(s, ino)
}

func (t *openTable) addLocked(s ashlar.SessionID, ino ashlar.Inode) {
	if t.by[s] == nil {
		t.by[s] = map[ashlar.Inode]struct{}{}
	}
	if t.of[ino] == nil {
		t.of[ino] = map[ashlar.SessionID]struct{}{}
	}
	t.by[s][ino] = struct{}{}
	t.of[ino][s] = struct{}{}
}

// told is a session's hello: what it names is open, beside what it has opened
// under this leader already.
func (t *openTable) told(s ashlar.SessionID, inodes []ashlar.Inode) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, ino := range inodes {
		t.addLocked(s, ino)
	}
	delete(t.awaited, s)
}

func (t *openTable) release(s ashlar.SessionID, inodes []ashlar.Inode) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, ino := range inodes {
		t.releaseLocked(s, ino)
	}
}

func (t *openTable) releaseLocked(s ashlar.SessionID, ino ashlar.Inode) {
	delete(t.by[s], ino)
	delete(t.of[ino], s)
	if len(t.of[ino]) == 0 {
		delete(t.of, ino)
	}
}

// end forgets a session and all that it had open.
func (t *openTable) end(s ashlar.SessionID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for ino := range t.by[s] {
		t.releaseLocked(s, ino)
	}
	delete(t.by, s)
	delete(t.awaited, s)
}

func (t *openTable) count(s ashlar.SessionID) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.by[s])
}
