package client

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

const setid = fs.ModeSetuid | fs.ModeSetgid

// asDevice uses an open file as an image of one block.
func asDevice(f *File) *fileDevice {
	d := &fileDevice{h: f.h, v: f.v, ctx: f.v.ctx}
	d.Resized(dataBlock)
	return d
}

func wantPrivileges(t *testing.T, v *Volume, mode fs.FileMode, capability error) {
	t.Helper()
	info, err := v.Stat("f")
	ok(t, err)
	if _, err := v.GetXattr("f", "security.capability"); info.Mode() != mode || !errors.Is(err, capability) {
		t.Errorf("the mode is %v, and reading the capability returns %v; want %v and %v", info.Mode(), err, mode, capability)
	}
}

func TestAChangeOfDataDropsPrivileges(t *testing.T) {
	block := make([]byte, dataBlock)
	write := func(f *File) error { _, err := f.Write(block); return err }
	for name, change := range map[string]struct {
		flag int
		do   func(*File) error
	}{
		"write":       {0, write},
		"append":      {os.O_APPEND, write},
		"write at":    {0, func(f *File) error { _, err := f.WriteAt(block, 1); return err }},
		"shrink":      {0, func(f *File) error { return f.Truncate(1) }},
		"grow":        {0, func(f *File) error { return f.Truncate(2 * dataBlock) }},
		"image write": {0, func(f *File) error { return asDevice(f).WriteAt(t.Context(), block, 0, false) }},
		"image zero":  {0, func(f *File) error { return asDevice(f).Zero(t.Context(), 0, dataBlock) }},
	} {
		for who, user := range map[string]struct {
			cred       ashlar.Cred
			perm, kept fs.FileMode
		}{
			"root":         {ashlar.Cred{}, 0o777, setid},
			"owner":        {ashlar.Cred{UID: 5, GID: 5}, 0o555, 0},
			"group member": {ashlar.Cred{UID: 6, GID: 6, Groups: []uint32{5}}, 0o766, fs.ModeSetgid},
			"other user":   {ashlar.Cred{UID: 6, GID: 6}, 0o766, 0},
		} {
			t.Run(name+" by "+who, func(t *testing.T) {
				c := filetest.New()
				v, other := newVolume(c), newVolume(c)
				ok(t, errors.Join(other.WriteFile("f", block, 0o666), other.Chown("f", 5, 5)))
				f, err := v.WithCred(user.cred).OpenFile("f", os.O_WRONLY|change.flag, 0)
				ok(t, err)
				ok(t, errors.Join(other.Chmod("f", user.perm|setid), other.SetXattr("f", "security.capability", []byte("x"), 0)))
				ok(t, change.do(f))
				wantPrivileges(t, v, user.perm|user.kept, ashlar.NoAttr)
				ok(t, f.Close())
				wantPrivileges(t, other, user.perm|user.kept, ashlar.NoAttr)
			})
		}
	}
}

func TestAnEmptyOrRefusedWriteKeepsPrivileges(t *testing.T) {
	v := newVolume(filetest.New())
	ok(t, errors.Join(v.WriteFile("f", nil, 0o777|setid), v.SetXattr("f", "security.capability", []byte("x"), 0)))
	for flag, data := range map[int]string{os.O_RDONLY: "x", os.O_WRONLY: "", os.O_WRONLY | os.O_APPEND: ""} {
		f, err := v.WithCred(ashlar.Cred{UID: 5}).OpenFile("f", flag, 0)
		ok(t, err)
		if _, err := f.WriteString(data); (err != nil) != (flag == os.O_RDONLY) {
			t.Errorf("flags %#x: %v", flag, err)
		}
		ok(t, f.Close())
		wantPrivileges(t, v, 0o777|setid, nil)
	}
}

func TestAModeThatIsSetAfterTheLastWriteStays(t *testing.T) {
	c := filetest.New()
	ok(t, newVolume(c).Chmod(".", 0o777))
	v := newVolume(c).WithCred(ashlar.Cred{UID: 5, GID: 5})
	f, err := v.Create("f")
	ok(t, err)
	_, err = f.WriteString("x")
	ok(t, errors.Join(err, v.Chmod("f", 0o755|setid), f.Close()))
	wantPrivileges(t, newVolume(c), 0o755|setid, ashlar.NoAttr)
}

// Only a change that invalidates the cached attributes, such as SetXattr, makes the next write read them again.
func TestTheCheckForPrivilegesCostsNoRequest(t *testing.T) {
	requests := func(write func(*File) error) (all []string) {
		synctest.Test(t, func(t *testing.T) {
			c := filetest.New()
			cl := c.Client()
			v, other := openVolume(c, cl).WithCred(ashlar.Cred{UID: 5}), newVolume(c)
			ok(t, errors.Join(other.Chmod(".", 0o777), other.WriteFile("old", []byte("x"), 0o666)))
			var mu sync.Mutex
			cl.SetFault(func(op string) error {
				mu.Lock()
				defer mu.Unlock()
				all = append(all, op)
				return nil
			})
			for _, name := range []string{"new", "old"} {
				f, err := v.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o666)
				ok(t, err)
				for _, between := range []func() error{
					f.Sync,
					func() error { return f.Truncate(0) },
					func() error { return other.Chmod(name, 0o777) },
					f.Close,
				} {
					ok(t, errors.Join(write(f), write(f), between()))
					synctest.Wait()
				}
			}
			ok(t, errors.Join(v.fs.Close(t.Context()), other.fs.Close(t.Context())))
		})
		slices.Sort(all)
		return all
	}
	data := []byte("data")
	checked := requests(func(f *File) error { _, err := f.WriteAt(data, 0); return err })
	unchecked := requests(func(f *File) error {
		_, err := f.h.FitQuota(f.v.ctx, 0, uint64(len(data)))
		return errors.Join(err, f.h.WriteAt(f.v.ctx, data, 0))
	})
	if !slices.Equal(checked, unchecked) {
		t.Errorf("the requests are %v, want %v", checked, unchecked)
	}
}
