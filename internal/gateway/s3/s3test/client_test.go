package s3test

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/sigv4"
)

func echo(w http.ResponseWriter, r *http.Request) error {
	s, err := sigv4.Parse(r, time.Now())
	if err != nil {
		return err
	}
	if err := s.Verify(r, sigv4.NewSecret("secret"), ""); err != nil {
		return err
	}
	body, err := sigv4.NewBody(r, s)
	if err != nil {
		return err
	}
	data, err := io.ReadAll(body)
	if err == nil {
		_, err = io.WriteString(w, r.URL.Path+r.URL.Query().Get("q")+string(data))
	}
	return err
}

func TestTheServerAcceptsTheSignaturesOfTheClient(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := echo(w, r); err != nil {
			http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
		}
	}))
	defer server.Close()
	c := &Client{Endpoint: server.URL, AccessKey: "a", Secret: "secret"}
	const odd = "a b+c//../ä%2F?~*"
	request := Request{Method: http.MethodPut, Bucket: "b", Key: odd, Query: url.Values{"q": {odd}}, Header: Header("x-amz-meta-a", "1  2"), Body: []byte("data")}
	if r, err := c.Do(t.Context(), request); err != nil || string(r.Body) != "/b/"+odd+odd+"data" {
		t.Errorf("signed request: %+v, %v", r, err)
	}
	presigned := httptest.NewRequest(http.MethodGet, c.Presign(Request{Method: http.MethodGet, Bucket: "b", Key: odd}, time.Minute), nil)
	if err := echo(httptest.NewRecorder(), presigned); err != nil {
		t.Errorf("presigned request: %v", err)
	}
	c.Secret = "wrong"
	if _, err := c.Do(t.Context(), request); !errors.Is(err, s3err.AccessDenied) {
		t.Errorf("wrong secret: %v", err)
	}
}
