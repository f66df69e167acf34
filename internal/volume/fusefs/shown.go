package fusefs

import (
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
)

// shown is which names of directories the kernel may hold, and in which
// directories names are being changed.
type shown struct {
	mu   sync.Mutex
	dirs map[ashlar.Inode]*shownDir
	n    int // names in all directories
	// to is the names that lead to an inode; of a file with several perhaps some that
	// are not there any more.
	to    map[ashlar.Inode][]place
	swept time.Duration // when they were all looked at last
}

// shownDir is one directory; shown.mu guards it.
type shownDir struct {
	names    map[string]shownName
	changing int
	busy     chan struct{} // closed while names are being changed
}

type shownName struct {
	ino       ashlar.Inode  // 0 of a name that is not there
	dir       bool          // that is a directory
	at, until time.Duration // since began
}

// began is what times of names count from: there are many of them.
var began = time.Now()

const (
	// shownMax is how many names of a directory are remembered before those that
	// the kernel has forgotten by itself are looked for.
	shownMax = 1024
	// shownAll is how many names are remembered in all. The kernel keeps no others.
	shownAll = 256 << 10
	// shownPause is how long after all were looked at they are again.
	shownPause = time.Second
)

// dir returns a directory's entry, made if needed. mu must be held.
func (s *shown) dir(ino ashlar.Inode) *shownDir {
	d := s.dirs[ino]
	if d == nil {
		if s.dirs == nil {
			s.dirs = map[ashlar.Inode]*shownDir{}
		}
		d = &shownDir{names: map[string]shownName{}, busy: make(chan struct{})}
		s.dirs[ino] = d
	}
	return d
}

// leads notes that a name does. mu must be held.
func (s *shown) leads(at place, ino ashlar.Inode) {
	if ino == 0 {
		return
	}
	if s.to == nil {
		s.to = map[ashlar.Inode][]place{}
	}
	if !slices.Contains(s.to[ino], at) {
		s.to[ino] = append(s.to[ino], at)
	}
}

// forget notes that a name does not lead to an inode any more. mu must be held.
func (s *shown) forget(at place, ino ashlar.Inode) {
	all := slices.DeleteFunc(s.to[ino], func(p place) bool { return p == at })
	if len(all) == 0 {
		delete(s.to, ino)
		return
	}
	s.to[ino] = all
}

// takeTo returns the names that lead to an inode and that the kernel may hold.
func (s *shown) takeTo(ino ashlar.Inode) map[place]shownName {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := map[place]shownName{}
	for _, at := range s.to[ino] {
		d := s.dirs[at.dir]
		if d == nil {
			continue
		}
		if n, ok := d.names[at.name]; ok && n.ino == ino {
			out[at] = n
			delete(d.names, at.name)
			s.n--
			s.tidy(at.dir, d)
		}
	}
	delete(s.to, ino)
	return out
}

// tidy forgets a directory of which nothing is remembered. mu must be held.
func (s *shown) tidy(ino ashlar.Inode, d *shownDir) {
	if len(d.names) == 0 && d.changing == 0 {
		delete(s.dirs, ino)
	}
}

// add notes a name that the kernel is about to be told for a while, and tells whether
// there was space for it.
func (s *shown) add(dir ashlar.Inode, name string, a *ashlar.Attr, d time.Duration) bool {
	now := time.Since(began)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.n >= shownAll && now-s.swept >= shownPause {
		s.swept = now
		for ino, x := range s.dirs {
			s.sweep(ino, x, now)
			s.tidy(ino, x)
		}
	}
	x := s.dir(dir)
	if n := len(x.names); n >= shownMax && n&(n-1) == 0 {
		s.sweep(dir, x, now)
	}
	if old, ok := x.names[name]; !ok {
		if s.n >= shownAll {
			s.tidy(dir, x)
			return false
		}
		s.n++
	} else if old.ino != a.Inode {
		s.forget(place{dir, name}, old.ino)
	}
	s.leads(place{dir, name}, a.Inode)
	x.names[name] = shownName{a.Inode, a.Type == ashlar.TypeDir, now, now + d}
	return true
}

// fresh tells whether the kernel was told of a name so lately that it keeps it, with the attributes
// of what it leads to, for as long again. To tell it again has it forget lists of access, which
// ls(1) asks for (fuse_direntplus_link in fs/fuse/readdir.c).
func (s *shown) fresh(at place, ino ashlar.Inode, most time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.dirs[at.dir]
	if d == nil {
		return false
	}
	n, ok := d.names[at.name]
	keeps := min(most, (n.until-n.at)/2) // see keepName
	return ok && n.ino == ino && time.Since(began)-n.at < keeps/2
}

// move notes that the kernel moves a name that it may hold, and what is in its new place
// to the old one if they change places. It tells whether there was one. Both directories
// must be under change.
func (s *shown) move(from, to place, exchange bool) (moved shownName, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a, b := s.dirs[from.dir], s.dirs[to.dir]
	moved, ok = a.names[from.name]
	other, also := b.names[to.name]
	delete(a.names, from.name)
	delete(b.names, to.name)
	s.forget(from, moved.ino)
	s.forget(to, other.ino)
	if ok {
		b.names[to.name] = moved
		s.leads(to, moved.ino)
	}
	if also && exchange {
		a.names[from.name] = other
		s.leads(from, other.ino)
	} else if also {
		s.n--
	}
	return moved, ok
}

// sweep forgets names that the kernel has forgotten by itself. mu must be held.
func (s *shown) sweep(ino ashlar.Inode, d *shownDir, now time.Duration) {
	for k, v := range d.names {
		if now > v.until {
			delete(d.names, k)
			s.forget(place{ino, k}, v.ino)
			s.n--
		}
	}
}

// take returns the names of a directory that the kernel may hold, and a channel
// that is closed once names are being changed there.
func (s *shown) take(dir ashlar.Inode) (map[string]shownName, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.dirs[dir]
	if d == nil {
		return nil, nil
	}
	s.sweep(dir, d, time.Since(began))
	names := d.names
	for name, n := range names {
		s.forget(place{dir, name}, n.ino)
	}
	d.names = map[string]shownName{}
	s.n -= len(names)
	s.tidy(dir, d)
	return names, d.busy
}

// change notes that a name of a directory is being changed, until end is
// called.
func (s *shown) change(dir ashlar.Inode) (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.dir(dir)
	if d.changing++; d.changing == 1 {
		close(d.busy)
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if d.changing--; d.changing == 0 {
			d.busy = make(chan struct{})
			if s.dirs[dir] == d {
				s.tidy(dir, d)
			}
		}
	}
}
