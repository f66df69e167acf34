package textenc

import (
	"bytes"
	"io"
	"testing"
	"testing/iotest"
)

var saved = map[string]string{
	"":                                "",
	"a":                               "a",
	"caf\xe9\r\n":                     "caf\xe9\r\n",
	"\ufeff":                          "",
	"\ufeffcafé":                      "café",
	"\xff\xfec\x00a\x00f\x00\xe9\x00": "café",
	"\xfe\xff\x00c\x00a\x00f\x00\xe9": "café",
	"\xff\xfea\x00b":                  "a\ufffd",
}

func TestSavedTextBecomesUTF8(t *testing.T) {
	for text, want := range saved {
		if got := Decode(text); got != want {
			t.Errorf("%q is decoded as %q, want %q", text, got, want)
		}
	}
}

func FuzzReaderAgreesWithDecode(f *testing.F) {
	for text := range saved {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		got, err := io.ReadAll(NewReader(iotest.OneByteReader(bytes.NewReader(text))))
		if want := Decode(text); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%q is read as %q (%v), want %q", text, got, err, want)
		}
	})
}
