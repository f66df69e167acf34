// Package postform reads the HTML forms with which browsers upload objects, and checks their policies.
package postform

import (
	"errors"
	"io"
	"math"
	"mime"
	"mime/multipart"
	"net/http"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

// FieldsSizeMax limits the bytes before the file, including the boundaries and the headers of parts.
const FieldsSizeMax = 20 << 10

// readAhead is the buffer size of a multipart.Reader, which may read that far into the file.
const readAhead = 4096

var (
	errMalformed = s3err.MalformedPOSTRequest.New("The body of your POST request is not well-formed multipart/form-data.")
	errTooLong   = s3err.MaxPostPreDataLengthExceededError.New("Your POST request fields preceding the upload file were too large.").
			With("MaxPostPreDataLengthBytes", strconv.Itoa(FieldsSizeMax))
)

// Form is a form whose file has not been read yet. The fields after the file are ignored.
type Form struct {
	// Fields has names in lower case. The values of a repeated field are joined with commas.
	// In the field "key", ${filename} is replaced with Filename.
	Fields   map[string]string
	Filename string // without directories
	// File returns io.EOF only if the file is complete and its size is in the range of the policy.
	File io.Reader

	file file
}

// source is the body of the request, with a limit that applies until the file begins.
type source struct {
	r    io.Reader
	left int64
	err  error // the first error other than io.EOF
}

func (s *source) Read(p []byte) (int, error) {
	if s.err == nil && s.left == 0 {
		s.err = errTooLong
	}
	if s.err != nil {
		return 0, s.err
	}
	n, err := s.r.Read(p[:min(int64(len(p)), s.left)])
	s.left -= int64(n)
	if !errors.Is(err, io.EOF) {
		s.err = err
	}
	return n, err
}

// failure returns the cause of an error of the multipart reader.
func (s *source) failure() error {
	if s.err != nil {
		return s.err
	}
	return errMalformed
}

// Read reads a form up to the beginning of its file.
func Read(contentType string, body io.Reader) (*Form, error) {
	mediaType, params, err := mime.ParseMediaType(contentType)
	if mediaType != "multipart/form-data" {
		return nil, s3err.PreconditionFailed.New("At least one of the pre-conditions you specified did not hold.").
			With("Condition", "Bucket POST must be of the enclosure-type multipart/form-data")
	}
	if err != nil || params["boundary"] == "" {
		return nil, errMalformed
	}
	src := &source{r: body, left: FieldsSizeMax + readAhead}
	parts := multipart.NewReader(src, params["boundary"])
	f := &Form{Fields: map[string]string{}}
	for {
		part, err := parts.NextRawPart()
		if err == io.EOF { //nolint:errorlint // a wrapped io.EOF means that the form is truncated
			return nil, s3err.InvalidArgument.New("POST requires exactly one file upload per request.").With("ArgumentName", "file").With("ArgumentValue", "0")
		} else if err != nil {
			return nil, src.failure()
		}
		name := strings.ToLower(part.FormName())
		if name == "file" {
			src.left = math.MaxInt64
			return f.begin(part, src)
		}
		value, err := io.ReadAll(part)
		if err != nil || name == "" {
			return nil, src.failure()
		}
		if earlier, ok := f.Fields[name]; ok {
			f.Fields[name] = earlier + "," + string(value)
		} else {
			f.Fields[name] = string(value)
		}
	}
}

func (f *Form) begin(part *multipart.Part, src *source) (*Form, error) {
	name := part.FileName()
	f.Filename = name[strings.LastIndexAny(name, `/\`)+1:]
	key := f.Fields["key"]
	if strings.Count(key, "${filename}")*len(f.Filename) > FieldsSizeMax {
		return nil, errTooLong
	}
	if key = strings.ReplaceAll(key, "${filename}", f.Filename); key == "" {
		return nil, s3err.InvalidArgument.New("Bucket POST must contain a field named 'key'.  If it is specified, please check the order of the fields.").
			With("ArgumentName", "key").With("ArgumentValue", "")
	}
	f.Fields["key"] = key
	for name, value := range f.Fields {
		badName := strings.ContainsFunc(name, func(c rune) bool { return c <= ' ' || c > '~' || c == ':' })
		if isHeader(name) && (badName || strings.ContainsAny(value, "\x00\r\n")) {
			return nil, s3err.InvalidArgument.New("The form field %.100q is not valid as a header.", name)
		}
	}
	f.file = file{part: part, src: src, most: math.MaxInt64}
	f.File = &f.file
	return f, nil
}

// isHeader reports whether a field has the meaning of the header with the same name.
func isHeader(field string) bool {
	switch field {
	case "cache-control", "content-disposition", "content-encoding", "content-language", "content-md5", "content-type", "expires":
		return true
	case "x-amz-algorithm", "x-amz-credential", "x-amz-date", "x-amz-signature", "x-amz-security-token", "x-amz-trailer":
		return false
	}
	return strings.HasPrefix(field, "x-amz-")
}

// Header returns the headers that a PUT request would have in place of the fields.
// The field "tagging" is XML and has no such header.
func (f *Form) Header() http.Header {
	h := http.Header{}
	for name, value := range f.Fields {
		if isHeader(name) {
			h.Set(name, value)
		}
	}
	if acl := f.Fields["acl"]; acl != "" {
		h.Set("X-Amz-Acl", acl)
	}
	return h
}

// file reads the file of a form and checks its size.
type file struct {
	part              *multipart.Part
	src               *source
	size, least, most int64
}

func (f *file) Read(p []byte) (int, error) {
	n, err := f.part.Read(p)
	f.size += int64(n)
	switch {
	case f.size > f.most:
		return 0, s3err.EntityTooLarge.New("Your proposed upload exceeds the maximum allowed object size.").
			With("ProposedSize", strconv.FormatInt(f.size, 10)).With("MaxSizeAllowed", strconv.FormatInt(f.most, 10))
	case err != nil && !errors.Is(err, io.EOF):
		return 0, f.src.failure()
	case err != nil && f.size < f.least:
		return 0, s3err.EntityTooSmall.New("Your proposed upload is smaller than the minimum allowed size").
			With("ProposedSize", strconv.FormatInt(f.size, 10)).With("MinSizeAllowed", strconv.FormatInt(f.least, 10))
	}
	return n, err
}
