package rpc

import (
	"bufio"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"io"
	"slices"
	"sync/atomic"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Bulk data leaves TLS after the handshake, since that can not authenticate without
// encrypting and copying. Frames go on in records of AES-128-GCM (NIST SP 800-38D):
//
//	encrypted  word, ciphertext, tag
//	clear      word, tag, payload     the payload is the additional data: GMAC
//
// The word, a u32, is the length and flags. It is part of the nonce, after the number of the
// record: one that is changed, repeated, left out or moved does not verify.
const (
	recordClear  = 1 << 31
	recordAsks   = 1 << 30 // its sender wants payloads to be encrypted
	recordLength = recordAsks - 1

	wordSize       = 4
	recordOverhead = wordSize + 16
	encryptedMax   = readBuffer
	// recordBuffer holds an encrypted record, and so little more that moving it costs nothing.
	recordBuffer = encryptedMax + 4<<10

	// keyBytesMax is after how many bytes of records the next key is taken: far fewer than
	// RFC 8446 §5.5 allows, so that it is an everyday matter.
	keyBytesMax = 1 << 30

	labelRecords = "EXPORTER-ashlar records 1"
	labelNextKey = "ashlar record key 1"
)

// recordKey is the key of one direction.
type recordKey struct {
	secret []byte // from which the next follows
	aead   cipher.AEAD
	left   int // bytes until then
	number uint64
	nonce  [12]byte
}

// next returns the cipher and the nonce of the next record.
func (k *recordKey) next(word uint32) (cipher.AEAD, []byte) {
	if k.left <= 0 {
		b := must(hkdf.Expand(sha256.New, k.secret, labelNextKey, sha256.Size+16))
		k.secret, k.left = b[:sha256.Size], keyBytesMax
		k.aead = must(cipher.NewGCM(must(aes.NewCipher(b[sha256.Size:]))))
	}
	k.left -= recordOverhead + int(word&recordLength)
	binary.LittleEndian.PutUint64(k.nonce[:], k.number)
	binary.LittleEndian.PutUint32(k.nonce[8:], word)
	k.number++
	return k.aead, k.nonce[:]
}

func must[T any](v T, err error) T {
	if err != nil {
		panic("rpc: cannot use a fixed-size key: " + err.Error())
	}
	return v
}

// privacy decides whether the payloads of a link are encrypted: if either side wants it.
type privacy struct {
	keyRing *trust.KeyRing
	always  bool        // the key of one side says so
	node    bool        // this side is a node, which learns the cluster's setting
	asked   atomic.Bool // by the last that was heard of the other side
	said    atomic.Bool // the last that the other side was told
}

// wanted tells whether this side does. A node encrypts until the masters have told it not to.
// A client follows the server, which states its choice before the first request.
func (p *privacy) wanted() bool { return p.always || p.node && !p.keyRing.AllowsClearData() }

// tell is wanted for who passes it on.
func (p *privacy) tell() bool {
	w := p.wanted()
	p.said.Store(w)
	return w
}

// untold tells whether this side has changed its mind since. p may be nil.
func (p *privacy) untold() bool { return p != nil && p.said.Load() != p.wanted() }

// useRecords has a link go on in records, under a secret for each direction.
func (l *link) useRecords(in, out []byte, p *privacy) {
	l.widen(recordBuffer)
	l.in = &recordReader{raw: l.raw, socket: l.socket, key: recordKey{secret: in}, privacy: p}
	l.out = &recordWriter{key: recordKey{secret: out}, privacy: p}
	l.privacy = p
}

// recordWriter is the frameEncoder of records.
type recordWriter struct {
	key     recordKey
	privacy *privacy
}

func (w *recordWriter) encode(o *output, heads, payload []byte) error {
	var flags uint32
	if w.privacy.tell() {
		flags = recordAsks
	}
	w.encrypt(o, flags, heads)
	switch {
	case len(payload) == 0:
	case flags != 0 || w.privacy.asked.Load():
		w.encrypt(o, flags, payload)
	default:
		o.bytes = slices.Grow(o.bytes, recordOverhead)
		w.record(o, recordClear|uint32(len(payload)), nil, payload)
		o.borrow(payload)
	}
	return nil
}

func (w *recordWriter) encrypt(o *output, flags uint32, b []byte) {
	o.bytes = slices.Grow(o.bytes, len(b)+(len(b)/encryptedMax+1)*recordOverhead)
	for part := range slices.Chunk(b, encryptedMax) {
		w.record(o, flags|uint32(len(part)), part, nil)
	}
}

func (w *recordWriter) record(o *output, word uint32, plaintext, additional []byte) {
	aead, nonce := w.key.next(word)
	o.bytes = aead.Seal(binary.LittleEndian.AppendUint32(o.bytes, word), nonce, plaintext, additional)
}

// recordReader returns the content of records, each when it is verified.
type recordReader struct {
	raw     *bufio.Reader
	socket  io.Reader // below raw
	key     recordKey
	privacy *privacy
	forged  bool

	word uint32 // of the record that is being read, 0 between two
	tag  [recordOverhead - wordSize]byte
	got  int // bytes of a clear one

	// A record goes straight to the caller's buffer. One that is too large for that, or that
	// a deadline has interrupted, goes to a pooled one.
	own   []byte
	ready []byte // of own: verified, and not read yet
}

// Read implements io.Reader. It returns all records that have arrived, if they fit.
func (r *recordReader) Read(p []byte) (int, error) {
	n, err := r.one(p)
	for err == nil && r.arrived(len(p)-n) {
		k, err := r.one(p[n:])
		if err != nil { // it is forged, and stays so
			break
		}
		n += k
	}
	return n, err
}

// arrived tells whether a record of at most room bytes can be read without waiting.
func (r *recordReader) arrived(room int) bool {
	if room == 0 || r.raw.Buffered() < recordOverhead {
		return false
	}
	b, _ := r.raw.Peek(wordSize)
	return int(binary.LittleEndian.Uint32(b)&recordLength) <= min(room, r.raw.Buffered()-recordOverhead)
}

// one reads from one record.
func (r *recordReader) one(p []byte) (int, error) {
	if r.ready == nil {
		n, err := r.begin()
		if err != nil {
			return 0, err
		}
		if r.own == nil && n <= len(p) {
			return r.straight(p[:n])
		}
		if r.own == nil {
			r.own = GetBuffer(n)
		}
		if err := r.open(r.own); err != nil {
			return 0, err
		}
		r.ready = r.own
	}
	n := copy(p, r.ready)
	if r.ready = r.ready[n:]; len(r.ready) == 0 {
		PutBuffer(r.own)
		r.own, r.ready = nil, nil
	}
	return n, nil
}

// straight is open for the caller's buffer, in which it leaves nothing unverified.
func (r *recordReader) straight(p []byte) (int, error) {
	err := r.open(p)
	if err == nil {
		return len(p), nil
	}
	if r.got > 0 {
		r.own = GetBuffer(len(p))
		copy(r.own, p[:r.got])
		clear(p[:r.got])
	}
	return 0, err
}

// begin reads what stands before the content of a record, unless it was, and returns its length.
func (r *recordReader) begin() (int, error) {
	if r.word == 0 && !r.forged {
		b, err := peek(r.raw, recordOverhead)
		if err != nil {
			return 0, err
		}
		r.word = binary.LittleEndian.Uint32(b)
		before, most := wordSize, uint32(encryptedMax)
		if r.word&recordClear != 0 {
			before, most = recordOverhead, wire.PayloadMax
			copy(r.tag[:], b[wordSize:])
		}
		_, _ = r.raw.Discard(before) // they are there
		n := r.word & recordLength
		r.forged = n == 0 || n > most
	}
	if r.forged {
		return 0, errForged
	}
	return int(r.word & recordLength), nil
}

// open reads the rest of a record into p, which is of its length, and verifies it.
func (r *recordReader) open(p []byte) (err error) {
	var sealed, additional []byte
	if r.word&recordClear != 0 {
		var n int
		socket.ExpectFull(r.socket, true) // Large reads bypass the buffer, and end with the record.
		n, err = io.ReadFull(r.raw, p[r.got:])
		socket.ExpectFull(r.socket, false)
		r.got += n
		sealed, additional = r.tag[:], p
	} else if sealed, err = r.raw.Peek(len(p) + len(r.tag)); err == nil {
		_, err = r.raw.Discard(len(sealed)) // they stay where they are until more is read
	}
	if err != nil {
		return cutShort(err)
	}
	aead, nonce := r.key.next(r.word)
	if _, err := aead.Open(p[:0], nonce, sealed, additional); err != nil {
		r.forged = true
		return errForged
	}
	r.privacy.asked.Store(r.word&recordAsks != 0)
	r.word, r.got = 0, 0
	return nil
}
