// Package textenc decodes text as editors save it. Notepad and PowerShell begin a file with a byte
// order mark, and may encode it in UTF-16.
package textenc

import (
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

func decoder() transform.Transformer { return unicode.BOMOverride(transform.Nop) }

// Decode removes a byte order mark, and converts the text to UTF-8 if the mark is that of UTF-16.
// Text without a mark stays as it is.
func Decode[T string | []byte](text T) T {
	b, _, _ := transform.Bytes(decoder(), []byte(text)) // It cannot fail: invalid UTF-16 becomes U+FFFD.
	return T(b)
}

// NewReader returns a reader that decodes r like [Decode].
func NewReader(r io.Reader) io.Reader { return transform.NewReader(r, decoder()) }
