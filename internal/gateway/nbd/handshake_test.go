package nbd

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
)

// one is a server with one export of 1 MiB, "disk".
func one(t testing.TB) string {
	path, _ := start(t, Config{Exports: []Export{newFile(t, 1<<20).export("disk", nil, nil)}})
	return path
}

// Client flags: "the server MUST drop the TCP connection if the client sets an
// unknown flag".
func TestUnknownClientFlagsEndTheConnection(t *testing.T) {
	hello(t, one(t), 4).closed()
}

// NBD_OPT_EXPORT_NAME and NBD_FLAG_C_NO_ZEROES.
func TestExportNameEndsInZeroesUnlessAgreedOtherwise(t *testing.T) {
	path := one(t)
	for flags, zeroes := range map[uint32]int{0: 124, 1: 124, 2: 0, 3: 0} {
		p := hello(t, path, flags)
		p.send(magicOption, optExportName, str("disk"))
		want := pack(uint64(1<<20), uint16(flagHasFlags|flagFlush|flagFUA|flagTrim|flagWriteZeroes|flagCanMultiConn|flagCache|flagFastZero), make([]byte, zeroes))
		if got := p.read(len(want)); string(got) != string(want) {
			t.Fatalf("flags %d: %x, want %x", flags, got, want)
		}
		p.request(cmdRead, 0, 7, 0, 512)
		if got := p.read(simpleHeader + 512); string(got[:simpleHeader]) != string(pack(magicSimple, uint32(0), uint64(7))) {
			t.Fatalf("reply %x", got[:simpleHeader])
		}
	}
}

// NBD_OPT_EXPORT_NAME: "If the chosen export does not exist […] the server MUST
// terminate the session." NBD_OPT_GO can say why, and the client may go on.
func TestUnknownExport(t *testing.T) {
	path := one(t)
	p := hello(t, path, 3)
	p.send(magicOption, optExportName, str("else"))
	p.closed()
	p = hello(t, path, 3)
	if r := p.want(repErrUnknown, optGo, str("else"), uint16(0)); !strings.Contains(r[0].data, `"else"`) {
		t.Errorf("%q does not say which export", r[0].data)
	}
	p.want(repAck, optGo, str("disk"), uint16(0))
}

// NBD_OPT_LIST.
func TestListNamesEveryExport(t *testing.T) {
	d := newFile(t, 1<<20)
	a, b := d.export("a", nil, nil), d.export("pool/b", nil, nil)
	b.Description = "the second"
	path, _ := start(t, Config{Exports: []Export{a, b}})
	p := hello(t, path, 3)
	want := []said{{repServer, string(str("a"))}, {repServer, string(str("pool/b")) + "the second"}, {repAck, ""}}
	if got := p.ask(optList); !slices.Equal(got, want) {
		t.Fatalf("%+v, want %+v", got, want)
	}
	p.want(repErrInvalid, optList, uint32(0)) // "the client sent an NBD_OPT_LIST with nonzero data length"
	p.want(repErrUnknown, optGo, str(""), uint16(0))
}

// Fixed newstyle negotiation: an option that the server does not know is
// refused, whatever its data, and haggling goes on.
func TestUnknownAndOversizedOptionsAreRefused(t *testing.T) {
	p := hello(t, one(t), 3)
	p.want(repErrUnsup, 11)
	p.want(repErrUnsup, 4711, make([]byte, optionMax))
	p.want(repErrTooBig, optGo, make([]byte, optionMax+1))
	p.want(repErrPolicy, optStartTLS)
	p.want(repErrInvalid, optGo, str("disk"))
	p.want(repErrInvalid, optGo, str("di\x00sk"), uint16(0))
	p.want(repErrInvalid, optGo, str("disk"), uint16(2), uint16(0))
	p.want(repErrInvalid, optStructuredReply, "x")
	p.want(repAck, optGo, str("disk"), uint16(0))
}

// "The server MUST reply with NBD_REP_ACK" to NBD_OPT_ABORT.
func TestAbortIsAcknowledged(t *testing.T) {
	p := hello(t, one(t), 3)
	p.want(repAck, optAbort)
	p.closed()
}

func TestOptionsNeedFixedNewstyle(t *testing.T) {
	p := hello(t, one(t), 0)
	p.send(magicOption, optList, uint32(0))
	p.closed()
}

// NBD_OPT_INFO: what is asked for is answered; the empty name is the default
// export.
func TestInfoAnswersWhatIsAsked(t *testing.T) {
	d := newFile(t, 3<<20)
	d.block = 4096
	e := d.export("disk", nil, nil)
	e.Description, e.ReadOnly = "a disk", true
	path, _ := start(t, Config{Exports: []Export{e}})
	p := hello(t, path, 3)
	flags := flagHasFlags | flagReadOnly | flagFlush | flagFUA | flagCanMultiConn | flagCache
	got := p.ask(optInfo, str(""), uint16(0))
	if want := []said{{repInfo, string(pack(infoExport, uint64(3<<20), flags))}, {repAck, ""}}; !slices.Equal(got, want) {
		t.Fatalf("%+v, want %+v", got, want)
	}
	p.want(repAck, optStructuredReply)
	got = p.ask(optInfo, str(""), uint16(4), infoBlockSize, infoName, infoDescription, uint16(99))
	want := []said{
		{repInfo, string(pack(infoExport, uint64(3<<20), flags|flagDF))}, {repInfo, string(pack(infoName, "disk"))},
		{repInfo, string(pack(infoDescription, "a disk"))},
		{repInfo, string(pack(infoBlockSize, uint32(4096), uint32(payloadBest), uint32(payloadMax)))}, {repAck, ""},
	}
	if !slices.Equal(got, want) {
		t.Fatalf("%+v, want %+v", got, want)
	}
}

// NBD_OPT_LIST_META_CONTEXT and NBD_OPT_SET_META_CONTEXT.
func TestMetadataContexts(t *testing.T) {
	p := hello(t, one(t), 3)
	p.want(repErrInvalid, optListMeta, str("disk"), uint32(0)) // "MUST NOT be requested unless structured replies have been negotiated first"
	p.want(repAck, optStructuredReply)
	listed := []said{{repMetaContext, string(pack(uint32(0), allocation))}, {repAck, ""}}
	chosen := []said{{repMetaContext, string(pack(uint32(allocationID), allocation))}, {repAck, ""}}
	none := []said{{repAck, ""}}
	for i, c := range []struct {
		opt     option
		queries []string
		want    []said
	}{
		{optListMeta, nil, listed},
		{optListMeta, []string{"base:"}, listed},
		{optListMeta, []string{"qemu:", allocation}, listed},
		{optListMeta, []string{"qemu:"}, none},
		{optSetMeta, nil, none},
		{optSetMeta, []string{"base:"}, none},
		{optSetMeta, []string{"x-y:z", allocation}, chosen},
	} {
		b := pack(str("disk"), uint32(len(c.queries)))
		for _, q := range c.queries {
			b = append(b, str(q)...)
		}
		if got := p.ask(c.opt, b); !slices.Equal(got, c.want) {
			t.Errorf("%d: %+v, want %+v", i, got, c.want)
		}
	}
	p.want(repErrUnknown, optListMeta, str("else"), uint32(0))
	p.want(repErrInvalid, optSetMeta, str("disk"), uint32(1), str("allocation"))
	// The refused choice has replaced the one before.
	p.want(repAck, optGo, str("disk"), uint16(0))
	if code, _ := p.do(cmdBlockStatus, 0, 0, 512); code != errInvalid {
		t.Errorf("block status without a context: error %d", code)
	}
}

func TestDeviceIsOpenedForTheFirstClientAndGivenUpAfterTheLast(t *testing.T) {
	var opened, closed atomic.Int64
	path, _ := start(t, Config{Exports: []Export{newFile(t, 1<<20).export("disk", &opened, &closed)}})
	check := func(wantOpened, wantClosed int64) {
		t.Helper()
		for end := time.Now().Add(patience); opened.Load() != wantOpened || closed.Load() != wantClosed; <-time.After(time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("opened %d times and closed %d, want %d and %d", opened.Load(), closed.Load(), wantOpened, wantClosed)
			}
		}
	}
	p := hello(t, path, 3)
	p.want(repAck, optList)
	check(0, 0)
	p.want(repAck, optInfo, str("disk"), uint16(0))
	p.want(repAck, optGo, str("disk"), uint16(0))
	q := open(t, path, "disk")
	check(1, 0)
	p.Close()
	q.must(cmdRead, 0, 0, 512)
	q.request(cmdDisconnect, 0, 0, 0, 0)
	q.closed()
	check(1, 1)
	open(t, path, "disk")
	check(2, 1)
}

func TestAnExportThatCannotBeOpenedSaysWhy(t *testing.T) {
	path, _ := start(t, Config{Exports: []Export{{Name: "x", Open: func(context.Context, bool) (Device, func(), error) {
		return nil, nil, ashlar.E("open", ashlar.Busy, "x", errors.New("owned by gateway 7"))
	}}}})
	p := hello(t, path, 3)
	if r := p.want(repErrUnknown, optGo, str("x"), uint16(0)); !strings.Contains(r[0].data, "gateway 7") {
		t.Errorf("%q", r[0].data)
	}
	p.want(repAck, optAbort)
}
