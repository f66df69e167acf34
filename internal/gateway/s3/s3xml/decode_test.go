package s3xml

import (
	"errors"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

var documents = map[string]bool{
	`<A><B>1</B></A>`: true,
	`<A xmlns="` + Namespace + `"><B>1</B></A>`:                               true,
	"\ufeff<?xml version=\"1.0\" encoding=\"UTF-8\"?>\r\n<A><B>1</B></A>\r\n": true,

	``: false, `<C/>`: false, `<A/><A/>`: false, `<A/>text`: false, `<A/></A>`: false, `<A><B>1</B>`: false,
	`<A><B>x</B></A>`: false, `<A><C/></A>`: false, `<!DOCTYPE A><A/>`: false,
	"<A>" + strings.Repeat("<B>", DepthMax) + strings.Repeat("</B>", DepthMax) + "</A>": false,
}

func decode(text string) (int, error) {
	var v struct {
		B       int
		Unknown Unknown `xml:",any"`
	}
	if err := Decode([]byte(text), "A", &v); err != nil {
		return 0, err
	}
	return v.B, v.Unknown.Check()
}

func TestOnlyRegularDocumentsAreDecoded(t *testing.T) {
	for text, valid := range documents {
		if b, err := decode(text); valid != (err == nil) || valid && b != 1 {
			t.Errorf("%q gives %d, %v", text, b, err)
		}
	}
}

func FuzzDecode(f *testing.F) {
	for text := range documents {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := decode(text); err != nil && !errors.Is(err, s3err.MalformedXML) {
			t.Fatal(err)
		}
	})
}
