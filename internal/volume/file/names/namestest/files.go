package namestest

import (
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Files is files to which nothing was written. It implements names.Files.
type Files struct {
	sync.Mutex
	Open       bool // all are
	Registered map[ashlar.Inode]bool
}

// IsOpen implements names.Files.
func (f *Files) IsOpen(ashlar.Inode) bool { return f.Open }

// Registers implements names.Files.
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

// Take implements names.Files.
func (f *Files) Take(e *wire.Entry, _ bool) ashlar.Attr { return e.Attr }

// TakeAttr implements names.Files.
func (f *Files) TakeAttr(a ashlar.Attr, _ bool) ashlar.Attr { return a }

// Attr implements names.Files.
func (f *Files) Attr(ashlar.Inode) (a ashlar.Attr, ok bool) { return a, false }

// Place implements names.Files.
func (f *Files) Place(ashlar.Inode, wire.Object, string) {}

// Accessed implements names.Files.
func (f *Files) Accessed(ashlar.Inode, int64, int64) {}

// Wanted implements names.Files.
func (f *Files) Wanted(ashlar.Inode) {}

// WriteOut implements names.Files.
func (f *Files) WriteOut(ashlar.Inode) {}

// IsWritten implements names.Files.
func (f *Files) IsWritten(ashlar.Inode) bool { return true }

// IsMapped implements names.Files.
func (f *Files) IsMapped(ashlar.Inode) bool { return false }

// IsSizing implements names.Files.
func (f *Files) IsSizing(ashlar.Inode) bool { return false }

// Dropped implements names.Files.
func (f *Files) Dropped(ashlar.Inode) {}

// Left implements names.Files.
func (f *Files) Left(ashlar.Inode) {}

// ReturnLocks implements names.Files.
func (f *Files) ReturnLocks(ashlar.Inode) {}
