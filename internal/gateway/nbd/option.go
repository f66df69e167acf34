package nbd

import (
	"encoding/binary"
	"strings"
	"unicode/utf8"
)

// fields reads the data of an option. What is missing or malformed makes bad
// true, and everything after it empty.
type fields struct {
	b   []byte
	bad bool
}

func (f *fields) take(n uint32) []byte {
	if f.bad || uint64(n) > uint64(len(f.b)) {
		f.bad = true
		return nil
	}
	b := f.b[:n]
	f.b = f.b[n:]
	return b
}

func (f *fields) u16() uint16 {
	if b := f.take(2); b != nil {
		return binary.BigEndian.Uint16(b)
	}
	return 0
}

func (f *fields) u32() uint32 {
	if b := f.take(4); b != nil {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

// str reads length:32 and a string (Conventions: UTF-8, no NUL, at most 4096
// bytes).
func (f *fields) str() string {
	s := string(f.take(f.u32()))
	f.bad = f.bad || !validString(s)
	return s
}

func validString(s string) bool {
	return len(s) <= stringMax && utf8.ValidString(s) && strings.IndexByte(s, 0) < 0
}

// end tells whether everything was well-formed and nothing is left.
func (f *fields) end() bool { return !f.bad && len(f.b) == 0 }

// parseInfo decodes the data of NBD_OPT_INFO and NBD_OPT_GO:
//
//	name length:32 name count:16 information request:16 ...
func parseInfo(b []byte) (name string, wants []uint16, ok bool) {
	f := fields{b: b}
	name = f.str()
	for n := f.u16(); n > 0 && !f.bad; n-- {
		wants = append(wants, f.u16())
	}
	return name, wants, f.end()
}

// parseMeta decodes the data of NBD_OPT_LIST_META_CONTEXT and
// NBD_OPT_SET_META_CONTEXT:
//
//	name length:32 name count:32 (query length:32 query) ...
//
// It returns how many queries there are and whether one of them asks for
// base:allocation: when listing, "base:" does too.
func parseMeta(b []byte, listing bool) (name string, queries uint32, found, ok bool) {
	f := fields{b: b}
	name = f.str()
	queries = f.u32()
	for n := queries; n > 0 && !f.bad; n-- {
		q := f.str()
		if strings.IndexByte(q, ':') < 0 {
			f.bad = true // every query begins with a namespace
		}
		found = found || q == allocation || listing && q == "base:"
	}
	return name, queries, found, f.end()
}
