package s3

import (
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3xml"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	xmlType        = "application/xml"
	xmlDeclaration = `<?xml version="1.0" encoding="UTF-8"?>` + "\n"
	xmlTimeFormat  = "2006-01-02T15:04:05.000Z"
	hexDigits      = "0123456789ABCDEF"
)

// xmlWriter builds a reply. It is many times faster than package xml, which matters for listings.
type xmlWriter struct {
	buf  []byte
	root string
}

// newXML begins a document in the namespace of the S3 API.
func newXML(root string) *xmlWriter {
	x := newPlainXML(root)
	x.buf = append(x.buf[:len(x.buf)-1], ` xmlns="`+s3xml.Namespace+`">`...)
	return x
}

// newPlainXML begins a document without a namespace.
func newPlainXML(root string) *xmlWriter {
	x := &xmlWriter{buf: append(make([]byte, 0, 512), xmlDeclaration...), root: root}
	x.open(root)
	return x
}

func (x *xmlWriter) finish() []byte {
	x.close(x.root)
	return x.buf
}

func (x *xmlWriter) open(name string) { x.buf = append(append(append(x.buf, '<'), name...), '>') }

func (x *xmlWriter) close(name string) { x.buf = append(append(append(x.buf, "</"...), name...), '>') }

// escape appends character data. Like Amazon S3 it writes control characters as references, although
// XML 1.0 forbids most of them. Clients that expect such keys ask for URL encoding.
func (x *xmlWriter) escape(s string) {
	s = strings.ToValidUTF8(s, "\uFFFD")
	start := 0
	for i := range len(s) {
		c := s[i]
		if c >= ' ' && c != '<' && c != '>' && c != '&' {
			continue
		}
		x.buf, start = append(x.buf, s[start:i]...), i+1
		switch c {
		case '<':
			x.buf = append(x.buf, "&lt;"...)
		case '>':
			x.buf = append(x.buf, "&gt;"...)
		case '&':
			x.buf = append(x.buf, "&amp;"...)
		default:
			x.buf = append(x.buf, '&', '#', 'x', hexDigits[c>>4], hexDigits[c&15], ';')
		}
	}
	x.buf = append(x.buf, s[start:]...)
}

func (x *xmlWriter) text(name, value string) {
	x.open(name)
	x.escape(value)
	x.close(name)
}

// textIf omits the element if the value is empty.
func (x *xmlWriter) textIf(name, value string) {
	if value != "" {
		x.text(name, value)
	}
}

func (x *xmlWriter) number(name string, n uint64) {
	x.open(name)
	x.buf = strconv.AppendUint(x.buf, n, 10)
	x.close(name)
}

func (x *xmlWriter) flag(name string, b bool) { x.text(name, strconv.FormatBool(b)) }

func (x *xmlWriter) time(name string, nanoseconds int64) {
	x.open(name)
	x.buf = time.Unix(0, nanoseconds).UTC().AppendFormat(x.buf, xmlTimeFormat)
	x.close(name)
}

func (x *xmlWriter) etag(etag string) {
	x.buf = append(x.buf, "<ETag>&quot;"...)
	x.escape(etag)
	x.buf = append(x.buf, "&quot;</ETag>"...)
}

func (x *xmlWriter) owner(name string, o owner) {
	x.open(name)
	x.text("ID", o.id)
	x.text("DisplayName", o.name)
	x.close(name)
}

// checksum writes the value and the type of a checksum, as far as they are set.
func (x *xmlWriter) checksum(c wire.Checksum) {
	if c.Value != "" {
		x.text("Checksum"+c.Algorithm, c.Value)
		x.textIf("ChecksumType", c.Type)
	}
}

// urlEncode percent-encodes all bytes except the unreserved characters of RFC 3986 and the slash.
func urlEncode(s string) string {
	var out []byte
	for i := range len(s) {
		switch c := s[i]; {
		case 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.IndexByte("-_.~/", c) >= 0:
			if out != nil {
				out = append(out, c)
			}
		case out == nil:
			out = append(make([]byte, 0, len(s)+16), s[:i]...)
			fallthrough
		default:
			out = append(out, '%', hexDigits[c>>4], hexDigits[c&15])
		}
	}
	if out == nil {
		return s
	}
	return string(out)
}
