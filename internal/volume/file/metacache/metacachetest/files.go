package metacachetest

import (
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Files is files to which nothing was written. It implements metacache.Files.
type Files struct {
	sync.Mutex
	Open       bool // all are
	Registered map[ashlar.Inode]bool
}

func (f *Files) IsOpen(ashlar.Inode) bool { return f.Open }

func (f *Files) Registers(ino ashlar.Inode) bool {
	f.Lock()
	defer f.Unlock()
	if f.Open {
		if f.Registered == nil {
			f.Registered = map[ashlar.Inode]bool{}
		}
		f.Registered[ino] = true
	}
	return f.Open
}

func (f *Files) Take(e *wire.Entry, _ bool) ashlar.Attr { return e.Attr }

func (f *Files) TakeAttr(a ashlar.Attr, _ bool) ashlar.Attr { return a }

func (f *Files) Attr(ashlar.Inode) (a ashlar.Attr, ok bool) { return a, false }

func (f *Files) Place(ashlar.Inode, wire.Object, string) {}

func (f *Files) Accessed(ashlar.Inode, int64, int64) {}

func (f *Files) Wanted(ashlar.Inode) {}

func (f *Files) WriteOut(ashlar.Inode) {}

func (f *Files) IsWritten(ashlar.Inode) bool { return true }

func (f *Files) IsMapped(ashlar.Inode) bool { return false }

func (f *Files) IsSizing(ashlar.Inode) bool { return false }

func (f *Files) Dropped(ashlar.Inode) {}

func (f *Files) Left(ashlar.Inode) {}

func (f *Files) ReturnLocks(ashlar.Inode) {}
