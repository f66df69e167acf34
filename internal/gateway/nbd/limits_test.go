package nbd

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// pipes is a listener without a network, for tests of time.
type pipes struct {
	calls chan net.Conn
	ended context.Context
	end   func()
}

func newPipes(t testing.TB) *pipes {
	ctx, end := context.WithCancel(t.Context())
	return &pipes{calls: make(chan net.Conn), ended: ctx, end: end}
}

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.calls:
		return c, nil
	case <-p.ended.Done():
		return nil, net.ErrClosed
	}
}

func (p *pipes) Close() error { p.end(); return nil }

func (p *pipes) Addr() net.Addr { return &net.UnixAddr{Name: "pipe", Net: "pipe"} }

func (p *pipes) dial(t testing.TB) *peer {
	a, b := net.Pipe()
	p.calls <- a
	return &peer{t, b}
}

// bubble serves d in a bubble of its own time until run returns, and then tells
// how long the server took to stop.
func bubble(t *testing.T, d *fileDevice, run func(*pipes)) (stopped time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		s, err := New(Config{Exports: []Export{d.export("disk", nil, nil)}})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		l, done := newPipes(t), make(chan error)
		go func() { done <- s.Serve(ctx, l) }()
		run(l)
		cancel()
		began := time.Now()
		if err := <-done; err != nil {
			t.Errorf("the server ended with %v", err)
		}
		stopped = time.Since(began)
	})
	return stopped
}

func TestAHandshakeMayNotTakeForever(t *testing.T) {
	bubble(t, newFile(t, 1<<20), func(l *pipes) {
		silent := l.dial(t)
		began := time.Now()
		silent.read(18)
		silent.closed()
		if d := time.Since(began); d != handshakeMax {
			t.Errorf("a silent client had %v", d)
		}
		busy := l.dial(t) // it always has one more option
		began = time.Now()
		busy.read(18)
		busy.send(uint32(3))
		for {
			if _, err := busy.Write(pack(magicOption, optList, uint32(0))); err != nil {
				break
			}
			if _, err := io.ReadFull(busy, make([]byte, 2*replyHeader+len(str("disk")))); err != nil {
				break
			}
			<-time.After(time.Second)
		}
		if d := time.Since(began); d > handshakeMax+time.Second {
			t.Errorf("a busy client had %v", d)
		}
	})
}

func TestConnectionsAreLimited(t *testing.T) {
	bubble(t, newFile(t, 1<<20), func(l *pipes) {
		open := func(want uint32) {
			p := l.dial(t)
			p.read(18)
			p.send(uint32(3))
			p.want(want, optGo, str("disk"), uint16(0))
		}
		for range connectionsMax {
			open(repAck)
		}
		open(repErrPolicy)
	})
}

func TestClientsThatSayNothingKeepNobodyOut(t *testing.T) {
	bubble(t, newFile(t, 1<<20), func(l *pipes) {
		first := l.dial(t)
		first.read(18)
		for range connectionsMax {
			l.dial(t).read(18)
		}
		first.closed()
		p := l.dial(t)
		p.read(18)
		p.send(uint32(3))
		p.agree("disk")
	})
}

func TestAClientThatReadsNothingIsGivenUp(t *testing.T) {
	d := newFile(t, 64<<20)
	bubble(t, d, func(l *pipes) {
		p := l.dial(t)
		p.read(18)
		p.send(uint32(3))
		p.agree("disk")
		began := time.Now()
		sent := 0
		for ; ; sent++ {
			if _, err := p.Write(pack(magicRequest, uint16(0), cmdRead, uint64(sent), uint64(0), uint32(16<<20))); err != nil {
				break
			}
		}
		if held := sent * 16 << 20; held > connMemoryMax+16<<20 {
			t.Errorf("%d MiB were read for it", held>>20)
		}
		if d := time.Since(began); d < stallMax || d > 3*stallMax {
			t.Errorf("it was given up after %v", d)
		}
	})
}

func TestWritesWhoseDataNeverComesDoNotKeepAllMemory(t *testing.T) {
	bubble(t, newFile(t, 64<<20), func(l *pipes) {
		open := func() *peer {
			p := l.dial(t)
			p.read(18)
			p.send(uint32(3))
			p.agree("disk")
			return p
		}
		for range memoryMax / payloadMax {
			open().request(cmdWrite, 0, 1, 0, payloadMax)
		}
		synctest.Wait()
		began := time.Now()
		open().must(cmdRead, 0, 0, 4096)
		if d := time.Since(began); d != timeFor(payloadMax) {
			t.Errorf("a read got memory after %v", d)
		}
	})
}

func TestStoppingAnswersWhatWasRead(t *testing.T) {
	d := newFile(t, 1<<20)
	d.before = func(command, uint64) error { <-time.After(3 * time.Second); return nil }
	var p *peer
	stopped := bubble(t, d, func(l *pipes) {
		p = l.dial(t)
		p.read(18)
		p.send(uint32(3))
		p.agree("disk")
		l.dial(t).read(18) // another that has chosen nothing
		p.request(cmdWrite, 0, 8, 0, 512, make([]byte, 512))
		synctest.Wait()
		go func() {
			if c := p.reply(); c.cookie != 8 || c.kind != chunkNone {
				t.Errorf("%+v", c)
			}
			p.closed()
		}()
	})
	if stopped != 3*time.Second || d.writes.Load() != 1 {
		t.Errorf("stopped after %v with %d writes done", stopped, d.writes.Load())
	}
}

// stuck is a device that answers when it is told to give up.
type stuck struct{ *fileDevice }

func (stuck) ReadAt(ctx context.Context, _ []byte, _ uint64) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestStoppingDoesNotWaitForeverForADevice(t *testing.T) {
	d := newFile(t, 1<<20)
	var givenUp atomic.Bool
	synctest.Test(t, func(t *testing.T) {
		s, err := New(Config{Exports: []Export{{Name: "disk", Open: func(context.Context, bool) (Device, func(), error) {
			return stuck{d}, func() { givenUp.Store(true) }, nil
		}}}})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		l, done := newPipes(t), make(chan error)
		go func() { done <- s.Serve(ctx, l) }()
		p := l.dial(t)
		p.read(18)
		p.send(uint32(3))
		p.agree("disk")
		p.request(cmdRead, 0, 0, 0, 512)
		cancel()
		began := time.Now()
		if err := <-done; err != nil || time.Since(began) != stopMax || !givenUp.Load() {
			t.Errorf("%v after %v, device given up: %v", err, time.Since(began), givenUp.Load())
		}
	})
}

func TestSocketOfADeadServerIsTakenOver(t *testing.T) {
	d := newFile(t, 1<<20)
	path, stop := start(t, Config{Exports: []Export{d.export("disk", nil, nil)}})
	if _, err := Listen(t.Context(), path); err == nil {
		t.Fatal("two servers at one socket")
	}
	stop()
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	l.SetUnlinkOnClose(false)
	l.Close()
	again, err := Listen(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	again.Close()
}

func TestConfigurationsThatCannotWork(t *testing.T) {
	e := newFile(t, 1<<20).export("disk", nil, nil)
	for i, c := range []Config{{}, {Exports: []Export{e, e}}, {Exports: []Export{e}, TLSRequired: true}, {Exports: []Export{{Name: "a\x00"}}}} {
		if _, err := New(c); err == nil {
			t.Errorf("configuration %d was accepted", i)
		}
	}
}

func TestListenRemovesOnlySockets(t *testing.T) {
	t.Chdir(t.TempDir())
	err := errors.Join(os.WriteFile("file", []byte("data"), 0o600), os.Symlink("file", "link"), os.Mkdir("dir", 0o700), syscall.Mkfifo("fifo", 0o600))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"link", "file", "dir", "fifo"} {
		if l, err := Listen(t.Context(), name); err == nil {
			l.Close()
			t.Errorf("the server listens on the %s", name)
		}
		if _, err := os.Lstat(name); err != nil {
			t.Error(err)
		}
	}
}
