package postform

import (
	"encoding/base64"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

const examplePolicy = `{"expiration": "2030-01-01T00:00:00.000Z", "conditions": [{"bucket": "b"}, ["StArTs-WiTh", "$KeY", "\$up/"],
	["starts-with", "$Content-Type", "image/"], ["content-length-range", 2, "100000"]]}`

func field(name, value string) string {
	return "--x\r\nContent-Disposition: form-data; name=" + name + "\r\n\r\n" + value + "\r\n"
}

func form(policy string) string {
	return field("Key", "$up/${filename}") + field("Content-Type", "image/png") + field("x-ignore-me", "1") +
		field("Policy", base64.StdEncoding.EncodeToString([]byte(policy))) +
		field(`file; filename="C:\\dir\\a.png"`, "<data>") + field("submit", "late") + "--x--\r\n"
}

func upload(body string) (*Form, string, error) {
	f, err := Read("multipart/form-data; boundary=x", strings.NewReader(body))
	if err == nil {
		err = f.Check("b", time.Date(2029, 1, 1, 0, 0, 0, 0, time.UTC))
	}
	if err != nil {
		return nil, "", err
	}
	data, err := io.ReadAll(f.File)
	return f, string(data), err
}

func TestAFormGivesItsKeyHeadersAndFile(t *testing.T) {
	f, data, err := upload(form(examplePolicy))
	if err != nil {
		t.Fatal(err)
	}
	if h := f.Header(); data != "<data>" || f.Fields["key"] != "$up/a.png" || len(h) != 1 || h.Get("Content-Type") != "image/png" {
		t.Errorf("got %q, %v, %v", data, f.Fields, h)
	}
	if _, err := Read("text/plain", nil); !errors.Is(err, s3err.PreconditionFailed) {
		t.Errorf("another content type: %v", err)
	}
}

func TestFaultsOfFormsAndPoliciesAreRefused(t *testing.T) {
	for _, c := range []struct {
		old, new string
		want     error
	}{
		{"<data>", strings.Repeat("a", 100000), nil},
		{"<data>", strings.Repeat("a", 100001), s3err.EntityTooLarge},
		{"<data>", "a", s3err.EntityTooSmall},
		{"$up/$", "other/$", s3err.AccessDenied},
		{"image/png", "image/png,text/html", s3err.AccessDenied},
		{"image/png", "image/png\nOther: 1", s3err.InvalidArgument},
		{"image/png", strings.Repeat("a", 2*FieldsSizeMax), s3err.MaxPostPreDataLengthExceededError},
		{"x-ignore-me", "x-amz-meta-a", s3err.AccessDenied},
		{"name=Key", "name=other", s3err.InvalidArgument},
		{"name=file", "name=other", s3err.InvalidArgument},
		{"2030", "2028", s3err.AccessDenied},
		{`"b"`, `"other"`, s3err.AccessDenied},
		{`{"bucket": "b"},`, ``, s3err.AccessDenied},
		{`{"bucket": "b"}`, `{}`, s3err.InvalidPolicyDocument},
		{"conditions", "CONDITIONS", s3err.InvalidPolicyDocument},
		{"T00:00", " 00:00", s3err.InvalidPolicyDocument},
		{"StArTs", "ends", s3err.InvalidPolicyDocument},
		{" 2,", " -1,", s3err.InvalidPolicyDocument},
		{" 2,", "", s3err.InvalidPolicyDocument},
	} {
		body := strings.Replace(form(strings.Replace(examplePolicy, c.old, c.new, 1)), c.old, c.new, 1)
		if _, _, err := upload(body); !errors.Is(err, c.want) {
			t.Errorf("%.30q for %q: %v, want %v", c.new, c.old, err, c.want)
		}
	}
}

func TestATruncatedFileIsRefused(t *testing.T) {
	body := form(examplePolicy)
	for n := range strings.Index(body, "<data>") + len("<data>\r\n--x") {
		if _, data, err := upload(body[:n]); err == nil {
			t.Errorf("%d bytes of the form give the file %q", n, data)
		}
	}
}

func FuzzForm(f *testing.F) {
	f.Add(form(examplePolicy), examplePolicy)
	f.Fuzz(func(t *testing.T, body, policy string) {
		for _, body := range []string{body, form(policy)} {
			_, _, err := upload(body)
			if _, ok := errors.AsType[*s3err.Error](err); err != nil && !ok {
				t.Fatalf("%v is not an S3 error", err)
			}
		}
	})
}
