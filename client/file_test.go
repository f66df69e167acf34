package client

import (
	"io"
	"os"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

func TestAWriteToAFileThatIsOpenWithOSyncIsSynced(t *testing.T) {
	for flag, want := range map[int]bool{0: false, os.O_SYNC: true, os.O_SYNC | os.O_APPEND: true} {
		c := filetest.New()
		session := c.Client()
		var synced atomic.Bool
		session.Synced = func() { synced.Store(true) }
		f, err := openVolume(c, session).OpenFile("f", os.O_WRONLY|os.O_CREATE|flag, 0o644)
		ok(t, err)
		_, err = f.WriteString("data")
		ok(t, err)
		if synced.Load() != want {
			t.Errorf("flags %#x: synced %v, want %v", flag, !want, want)
		}
		ok(t, f.Close())
	}
}

func TestSeekToTheEndSeesTheAppendOfAnotherClient(t *testing.T) {
	c := filetest.New()
	v, other := openVolume(c, c.Client()), openVolume(c, c.Client())
	ok(t, v.WriteFile("f", []byte("one "), 0o644))
	f, err := v.OpenFile("f", os.O_WRONLY, 0)
	ok(t, err)

	appender, err := other.OpenFile("f", os.O_WRONLY|os.O_APPEND, 0)
	ok(t, err)
	_, err = appender.WriteString("two ")
	ok(t, err)
	ok(t, appender.Close())

	for _, text := range []string{"three ", "four"} { // the second seek follows a buffered write
		_, err = f.Seek(0, io.SeekEnd)
		ok(t, err)
		_, err = f.WriteString(text)
		ok(t, err)
	}
	ok(t, f.Close())
	if data, err := other.ReadFile("f"); string(data) != "one two three four" {
		t.Errorf("the file has %q, %v", data, err)
	}
}
