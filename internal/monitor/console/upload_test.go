package console

import (
	"net/http/httptest"
	"strings"
	"testing"
)

func FuzzPosted(f *testing.F) {
	part := func(disposition, content string) string {
		return "--b\r\nContent-Disposition: form-data; " + disposition + "\r\n\r\n" + content + "\r\n"
	}
	file := part(`name="arg1"; filename="../exports"`, "/srv *(rw)")
	f.Add(file + part(`name="--map"`, "/srv=main:/") + "--b--")
	f.Add(file + part(`name="--ca-file"; filename="exports"`, "other") + "--b--")
	f.Add(part(`name="arg1"; filename="\"x\""`, "") + "--b--")
	f.Add(file)
	f.Fuzz(func(t *testing.T, body string) {
		r := httptest.NewRequest("POST", "/run/export/import", strings.NewReader(body))
		r.Header.Set("Content-Type", "multipart/form-data; boundary=b")
		values, files, err := posted(r)
		if err != nil && (values != nil || files != nil) {
			t.Errorf("%v, and yet %q %q", err, values, files)
		}
		named := map[string]bool{}
		for _, list := range values {
			for _, v := range list {
				named[unquoted(v)] = true
			}
		}
		for name, b := range files {
			if !named[name] || len(b) > fileMax {
				t.Errorf("%q of %d bytes came with %q", name, len(b), values)
			}
		}
	})
}
