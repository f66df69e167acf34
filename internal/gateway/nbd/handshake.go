package nbd

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// readAhead is the size of the buffer that a connection is read through:
// several small requests at once, or a write of 4 KiB with its header.
const readAhead = 32 << 10

// handshake is the first phase of a connection. It is over when the client has
// chosen an export.
type handshake struct {
	server *Server
	admit  func() bool     // admits the client, unless the server is full
	ctx    context.Context // ends with the time that a handshake may take
	net    net.Conn
	r      *bufio.Reader
	out    []byte // replies to the option at hand

	noZeroes   bool
	secure     bool // TLS is there
	structured bool
	// meta is the export for which base:allocation was chosen, nil if none.
	meta *share

	share *share // the export of the last INFO or GO; open while dev is not nil
	dev   *opened
}

var (
	// errBye ends a handshake as the client wishes.
	errBye = errors.New("the NBD client ended the handshake without selecting an export")
	// errRules ends it because the protocol leaves no other answer.
	errRules = errors.New("NBD protocol violation")
	// errFull turns a client away.
	errFull = errors.New("the NBD server has reached its limit of connected clients")
)

func newHandshake(ctx context.Context, s *Server, c net.Conn, admit func() bool) *handshake {
	return &handshake{server: s, admit: admit, ctx: ctx, net: c, r: bufio.NewReaderSize(socket.NewReader(c, nil), readAhead)}
}

// run speaks until the transmission begins (Handshake).
func (h *handshake) run() error {
	hello := binary.BigEndian.AppendUint64(nil, magicInit)
	hello = binary.BigEndian.AppendUint64(hello, magicOption)
	hello = binary.BigEndian.AppendUint16(hello, flagFixedNewstyle|flagNoZeroes)
	if _, err := h.net.Write(hello); err != nil {
		return err
	}
	var b [optionHeader]byte
	if _, err := io.ReadFull(h.r, b[:4]); err != nil {
		return err
	}
	flags := binary.BigEndian.Uint32(b[:])
	if flags&^(flagFixedNewstyle|flagNoZeroes) != 0 {
		return fmt.Errorf("%w: unknown client flags %#x", errRules, flags)
	}
	h.noZeroes = flags&flagNoZeroes != 0
	for {
		if _, err := io.ReadFull(h.r, b[:]); err != nil {
			return err
		}
		opt, n := option(binary.BigEndian.Uint32(b[8:])), binary.BigEndian.Uint32(b[12:])
		if binary.BigEndian.Uint64(b[:]) != magicOption {
			return fmt.Errorf("%w: an option has the wrong magic number", errRules)
		}
		if flags&flagFixedNewstyle == 0 && opt != optExportName {
			return fmt.Errorf("%w: option %d requires the fixed newstyle handshake", errRules, opt)
		}
		done, err := h.option(opt, n)
		if err != nil || done {
			return err
		}
	}
}

// option answers one option; true begins the transmission.
func (h *handshake) option(opt option, n uint32) (bool, error) {
	h.out = h.out[:0]
	if n > optionMax {
		if _, err := io.CopyN(io.Discard, h.r, int64(n)); err != nil {
			return false, err
		}
		if opt == optExportName {
			return false, fmt.Errorf("%w: the export name is too long (%d bytes)", errRules, n)
		}
		h.refuse(opt, repErrTooBig, fmt.Sprintf("the NBD option is larger than the limit of %d bytes", optionMax))
		return false, h.flush()
	}
	data := make([]byte, n)
	if _, err := io.ReadFull(h.r, data); err != nil {
		return false, err
	}
	if opt == optExportName {
		return true, h.exportName(string(data))
	}
	done := h.answer(opt, data)
	if err := h.flush(); err != nil {
		return false, err
	}
	if opt == optAbort {
		return false, errBye
	}
	if opt == optStartTLS && done {
		return false, h.startTLS()
	}
	return done, nil
}

// answer writes the replies to an option into h.out. True is that STARTTLS or
// GO succeeded.
func (h *handshake) answer(opt option, data []byte) bool {
	if h.server.tlsRequired && !h.secure && opt != optStartTLS && opt != optAbort {
		h.refuse(opt, repErrTLSReqd, "this server requires TLS")
		return false
	}
	switch opt {
	case optAbort:
		h.reply(opt, repAck, nil)
		return false
	case optList, optStartTLS, optStructuredReply:
		if len(data) > 0 {
			h.refuse(opt, repErrInvalid, "the client sent data with an NBD option that takes no data")
			return false
		}
	}
	switch opt {
	case optList:
		h.list()
	case optStartTLS:
		return h.offerTLS()
	case optInfo, optGo:
		return h.info(opt, data) && opt == optGo
	case optStructuredReply:
		h.structured = true
		h.reply(opt, repAck, nil)
	case optListMeta, optSetMeta:
		h.metaContext(opt, data)
	default:
		h.refuse(opt, repErrUnsup, "the server does not support this NBD option")
	}
	return false
}

// reply adds a reply to what is sent for this option.
func (h *handshake) reply(opt option, kind uint32, data []byte) {
	h.out = binary.BigEndian.AppendUint64(h.out, magicReply)
	h.out = binary.BigEndian.AppendUint32(h.out, uint32(opt))
	h.out = binary.BigEndian.AppendUint32(h.out, kind)
	h.out = binary.BigEndian.AppendUint32(h.out, uint32(len(data)))
	h.out = append(h.out, data...)
}

// refuse is a reply that says why not.
func (h *handshake) refuse(opt option, kind uint32, why string) {
	h.reply(opt, kind, []byte(why[:min(len(why), messageMax)]))
}

func (h *handshake) flush() error {
	_, err := h.net.Write(h.out)
	return err
}

// list names every export (NBD_OPT_LIST).
func (h *handshake) list() {
	for _, s := range h.server.shares {
		b := binary.BigEndian.AppendUint32(nil, uint32(len(s.Name)))
		b = append(b, s.Name...)
		h.reply(optList, repServer, append(b, s.Description...))
	}
	h.reply(optList, repAck, nil)
}

// offerTLS answers STARTTLS; true if TLS begins now.
func (h *handshake) offerTLS() bool {
	switch {
	case h.server.tls == nil:
		h.refuse(optStartTLS, repErrPolicy, "TLS is not configured on this server")
	case h.secure:
		h.refuse(optStartTLS, repErrInvalid, "the client requested STARTTLS, but TLS is already active on this connection")
	default:
		h.reply(optStartTLS, repAck, nil)
		return true
	}
	return false
}

// startTLS goes on under TLS. What was agreed before is void, and what was sent
// before must have been answered: a man in the middle may have said it.
func (h *handshake) startTLS() error {
	if h.r.Buffered() > 0 {
		return fmt.Errorf("%w: the client sent data before the reply to STARTTLS", errRules)
	}
	c := tls.Server(h.net, h.server.tls)
	if err := c.HandshakeContext(h.ctx); err != nil {
		return err
	}
	h.net, h.secure = c, true
	h.r.Reset(c)
	h.structured, h.meta = false, nil
	h.leave()
	return nil
}

// exportName chooses an export; there is no way to say no but to hang up
// (NBD_OPT_EXPORT_NAME).
func (h *handshake) exportName(name string) error {
	if h.server.tlsRequired && !h.secure {
		return fmt.Errorf("%w: the client requested an export without TLS, which this server requires", errRules)
	}
	if err := h.enter(name); err != nil {
		return err
	}
	if !h.admit() {
		return errFull
	}
	h.out = binary.BigEndian.AppendUint64(h.out, h.dev.dev.Size())
	h.out = binary.BigEndian.AppendUint16(h.out, h.transmissionFlags())
	if !h.noZeroes {
		h.out = append(h.out, make([]byte, 124)...)
	}
	return h.flush()
}

// info describes an export (NBD_OPT_INFO, NBD_OPT_GO) and leaves it open. It
// returns false if it refused.
func (h *handshake) info(opt option, data []byte) bool {
	name, wants, ok := parseInfo(data)
	if !ok {
		h.refuse(opt, repErrInvalid, "malformed NBD_OPT_INFO or NBD_OPT_GO request")
		return false
	}
	if err := h.enter(name); err != nil {
		h.refuse(opt, repErrUnknown, err.Error())
		return false
	}
	if opt == optGo && !h.admit() {
		h.refuse(opt, repErrPolicy, errFull.Error())
		return false
	}
	d := h.dev.dev
	b := binary.BigEndian.AppendUint16(nil, infoExport)
	b = binary.BigEndian.AppendUint64(b, d.Size())
	h.reply(opt, repInfo, binary.BigEndian.AppendUint16(b, h.transmissionFlags()))
	if slices.Contains(wants, infoName) {
		h.reply(opt, repInfo, append(binary.BigEndian.AppendUint16(nil, infoName), h.share.Name...))
	}
	if slices.Contains(wants, infoDescription) && h.share.Description != "" {
		h.reply(opt, repInfo, append(binary.BigEndian.AppendUint16(nil, infoDescription), h.share.Description...))
	}
	if slices.Contains(wants, infoBlockSize) {
		b := binary.BigEndian.AppendUint16(nil, infoBlockSize)
		b = binary.BigEndian.AppendUint32(b, d.BlockSize())
		b = binary.BigEndian.AppendUint32(b, payloadBest)
		h.reply(opt, repInfo, binary.BigEndian.AppendUint32(b, payloadMax))
	}
	h.reply(opt, repAck, nil)
	return true
}

// metaContext lists or chooses metadata contexts (Metadata querying). A choice
// takes the place of the one before even if it is refused.
func (h *handshake) metaContext(opt option, data []byte) {
	if opt == optSetMeta {
		h.meta = nil
	}
	name, queries, found, ok := parseMeta(data, opt == optListMeta)
	if !ok || !h.structured {
		h.refuse(opt, repErrInvalid, "the NBD metadata context query is malformed, or the client has not negotiated structured replies")
		return
	}
	s := h.server.find(name)
	if s == nil {
		h.refuse(opt, repErrUnknown, noExport(name).Error())
		return
	}
	var id uint32
	if opt == optListMeta {
		found = found || queries == 0
	} else if found {
		h.meta, id = s, allocationID
	}
	if found {
		h.reply(opt, repMetaContext, append(binary.BigEndian.AppendUint32(nil, id), allocation...))
	}
	h.reply(opt, repAck, nil)
}

// enter opens an export, or keeps it open if it was the last one asked about.
func (h *handshake) enter(name string) error {
	s := h.server.find(name)
	if s == nil {
		return noExport(name)
	}
	if h.dev != nil && h.share == s {
		return nil
	}
	h.leave()
	o, err := s.open(h.ctx, h.net)
	if err != nil {
		return err
	}
	h.share, h.dev = s, o
	return nil
}

// leave gives up what enter opened.
func (h *handshake) leave() {
	if h.dev != nil {
		h.share.close(h.dev)
		h.share, h.dev = nil, nil
	}
}

func (h *handshake) transmissionFlags() uint16 {
	f := flagHasFlags | flagFlush | flagFUA | flagCanMultiConn | flagCache
	if h.share.ReadOnly {
		f |= flagReadOnly
	} else {
		f |= flagTrim | flagWriteZeroes | flagFastZero
	}
	if h.structured {
		f |= flagDF
	}
	return f
}
