package nbd

import (
	"bytes"
	"context"
	"net"
	"slices"
	"testing"
	"time"
)

// monologue is a client that says something and hears nothing.
type monologue struct {
	*bytes.Reader
	written int
}

func (m *monologue) Write(b []byte) (int, error) { m.written += len(b); return len(b), nil }

func (m *monologue) Close() error                     { return nil }
func (m *monologue) LocalAddr() net.Addr              { return &net.UnixAddr{} }
func (m *monologue) RemoteAddr() net.Addr             { return &net.UnixAddr{} }
func (m *monologue) SetDeadline(time.Time) error      { return nil }
func (m *monologue) SetReadDeadline(time.Time) error  { return nil }
func (m *monologue) SetWriteDeadline(time.Time) error { return nil }

// FuzzConversation gives the server whatever a client may say.
func FuzzConversation(f *testing.F) {
	opt := func(o option, data ...any) []byte { b := pack(data...); return pack(magicOption, o, uint32(len(b)), b) }
	agree := slices.Concat(pack(uint32(3)), opt(optList), opt(optStructuredReply),
		opt(optSetMeta, str("disk"), uint32(1), str(allocation)), opt(optGo, str("disk"), uint16(1), infoBlockSize))
	f.Add(agree)
	f.Add(slices.Concat(pack(uint32(1)), opt(optExportName, "disk"), pack(magicRequest, uint16(0), cmdRead, uint64(1), uint64(0), uint32(512))))
	for cmd := range cmdBlockStatus + 1 {
		f.Add(slices.Concat(agree, pack(magicRequest, cmdFlagFUA, cmd, uint64(1), uint64(512), uint32(1024)), make([]byte, 1024)))
	}
	d := newFile(f, 1<<20)
	f.Fuzz(func(t *testing.T, b []byte) {
		clients := 0
		s, err := New(Config{Exports: []Export{{Name: "disk", Open: func(context.Context, bool) (Device, func(), error) {
			clients++
			return d, func() { clients-- }, nil
		}}}})
		if err != nil {
			t.Fatal(err)
		}
		c := &monologue{Reader: bytes.NewReader(b)}
		s.serve(t.Context(), t.Context(), c, s.acceptor.Take(c))
		if clients != 0 {
			t.Errorf("the device is open %d times", clients)
		}
		if !s.memory.TryAcquire(memoryMax) {
			t.Error("memory was not given back")
		}
	})
}

// FuzzOptions decodes the data of options, and makes them again.
func FuzzOptions(f *testing.F) {
	f.Add(pack(str("disk"), uint16(2), infoName, infoBlockSize))
	f.Add(pack(str("disk"), uint32(2), str("base:"), str(allocation)))
	f.Fuzz(func(t *testing.T, b []byte) {
		if name, wants, ok := parseInfo(b); ok {
			if again := pack(str(name), uint16(len(wants)), wants); !bytes.Equal(again, b) {
				t.Errorf("%x, made again %x", b, again)
			}
		}
		_, queries, found, ok := parseMeta(b, true)
		if ok && found && queries == 0 {
			t.Error("a query was found where there is none")
		}
		if _, _, chosen, ok := parseMeta(b, false); ok && chosen && !found {
			t.Error("a context can be chosen that is not listed")
		}
	})
}

// FuzzRequest decodes the fixed part of a request, and makes it again.
func FuzzRequest(f *testing.F) {
	f.Add(pack(magicRequest, cmdFlagFUA, cmdWrite, uint64(7), uint64(512), uint32(4096)))
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) != requestHeader {
			return
		}
		r, ok := parseRequest((*[requestHeader]byte)(b))
		if again := pack(magicRequest, r.flags, r.cmd, r.cookie, r.off, r.n); ok != bytes.Equal(again, b) {
			t.Errorf("%x, made again %x, ok %v", b, again, ok)
		}
	})
}
