// Package s3xml decodes the XML documents that S3 clients send.
package s3xml

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/sys/textenc"
)

// Namespace is the XML namespace of the S3 API.
const Namespace = "http://s3.amazonaws.com/doc/2006-03-01/"

// DepthMax is the deepest nesting of elements in a document.
const DepthMax = 16

// Malformed returns a MalformedXML error that states the cause.
func Malformed(format string, args ...any) error {
	return s3err.MalformedXML.New("The XML you provided was not well-formed or did not validate against our published schema: %s.", fmt.Sprintf(format, args...))
}

// Decode decodes a document with the given root element into v. It accepts any namespace and a byte
// order mark. The caller limits the size of the document.
func Decode(data []byte, root string, v any) error {
	data = textenc.Decode(data)
	err := checkOutline(data, root)
	if err == nil {
		err = xml.Unmarshal(data, v)
	}
	if err != nil {
		return Malformed("%.200v", err)
	}
	return nil
}

// checkOutline refuses the irregularities that xml.Unmarshal ignores.
func checkOutline(data []byte, root string) error {
	d := xml.NewDecoder(bytes.NewReader(data))
	depth, found := 0, false
	for {
		token, err := d.RawToken()
		if errors.Is(err, io.EOF) {
			if !found {
				return fmt.Errorf("the element %s is missing", root)
			}
			return nil
		} else if err != nil {
			return err
		}
		switch t := token.(type) {
		case xml.StartElement:
			if depth == 0 && (found || t.Name.Local != root) {
				return fmt.Errorf("the only root element must be %s", root)
			}
			found = true
			if depth++; depth > DepthMax {
				return fmt.Errorf("elements are nested more than %d deep", DepthMax)
			}
		case xml.EndElement:
			if depth--; depth < 0 {
				return errors.New("an end tag has no start tag")
			}
		case xml.CharData:
			if depth == 0 && len(bytes.TrimSpace(t)) > 0 {
				return errors.New("there is text outside the root element")
			}
		case xml.Directive:
			return errors.New("a document type declaration is not allowed")
		}
	}
}

// Unknown collects the elements that a struct has no field for. Give it the tag `xml:",any"`.
type Unknown []struct{ XMLName xml.Name }

// Check fails if there is an unknown element.
func (u Unknown) Check() error {
	if len(u) > 0 {
		return Malformed("the element %.64q is unknown", u[0].XMLName.Local)
	}
	return nil
}
