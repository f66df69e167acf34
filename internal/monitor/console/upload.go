package console

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

const (
	fileMax   = 1 << 20             // the largest file that a form takes
	uploadMax = formMax + 2*fileMax // and the largest form with files
)

var (
	errForm      = fmt.Errorf("the submitted form cannot be read, or is larger than %d KiB", formMax>>10)
	errLargeFile = fmt.Errorf("the file is too large: the console accepts files of up to %d MiB", fileMax>>20)
)

// TakesFiles tells whether its form has a field for one.
func (c *Command) TakesFiles() bool {
	return slices.ContainsFunc(slices.Concat(c.Args, c.Flags), func(f Field) bool { return f.File })
}

func uploads(r *http.Request) bool {
	takesFiles := strings.HasPrefix(r.URL.Path, "/run/") || strings.HasPrefix(r.URL.Path, "/task/") || r.URL.Path == keyPath
	return takesFiles && strings.HasPrefix(r.Header.Get("Content-Type"), "multipart/form-data")
}

// posted reads a form. The value of a field for a file is that file's name, and files has them by
// it. They stay in memory, where package http would write large ones to the node's disk.
func posted(r *http.Request) (values url.Values, files map[string][]byte, _ error) {
	if !uploads(r) {
		if r.ParseForm() != nil {
			return nil, nil, errForm
		}
		return r.PostForm, nil, nil
	}
	parts, err := r.MultipartReader()
	if err != nil {
		return nil, nil, errForm
	}
	values, files = url.Values{}, map[string][]byte{}
	for text := 0; text <= formMax; {
		p, err := parts.NextPart()
		if err == io.EOF { //nolint:errorlint // a form that is cut short has it wrapped
			return values, files, nil
		} else if err != nil {
			break
		}
		b, err := io.ReadAll(io.LimitReader(p, fileMax+1))
		if err != nil {
			break
		}
		value := p.FileName()
		switch other, twice := files[value]; {
		case value == "":
			value = string(b)
		case len(b) > fileMax:
			return nil, nil, errLargeFile
		case twice && !bytes.Equal(b, other):
			return nil, nil, errors.New("two uploaded files have the same name: rename one")
		default:
			files[value], value = b, quoted(value)
		}
		values.Add(p.FormName(), value)
		text += len(p.FormName()) + len(value)
	}
	return nil, nil, errForm
}
