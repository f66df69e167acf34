package store

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// hastyClock ends every pause at once, and counts it as elapsed.
type hastyClock struct {
	clock.Clock
	elapsed atomic.Int64
}

func (c *hastyClock) Now() clock.Time { return clock.Time(c.elapsed.Load()) }

func (c *hastyClock) AfterFunc(d time.Duration, f func()) func() bool {
	c.elapsed.Add(int64(d))
	return c.Clock.AfterFunc(0, f)
}

// reply is the response that a scripted server gives to one request.
type reply struct {
	method string
	status int // 0 closes the connection
	body   string
}

func errorReply(method string, status int, code string) reply {
	return reply{method, status, "<Error><Code>" + code + "</Code></Error>"}
}

var absent = errorReply("GET", 404, "NoSuchKey")

// scripted returns a bucket whose server expects exactly one request for each reply.
func scripted(t *testing.T, replies ...reply) *bucket {
	var served atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		i := int(served.Add(1)) - 1
		if i >= len(replies) || replies[i].method != r.Method {
			t.Errorf("unexpected request %d: %s %s", i, r.Method, r.URL)
			w.WriteHeader(http.StatusTeapot)
			return
		}
		if replies[i].status == 0 {
			panic(http.ErrAbortHandler)
		}
		w.Header().Set("Location", "/elsewhere")
		w.Header().Set("Connection", "close")
		w.WriteHeader(replies[i].status)
		_, _ = io.WriteString(w, replies[i].body)
	}))
	t.Cleanup(func() {
		server.Close()
		if n := int(served.Load()); n != len(replies) {
			t.Errorf("%d requests, want %d", n, len(replies))
		}
	})
	return testBucket(t, server.URL, "")
}

func testBucket(t *testing.T, endpoint, authorities string) *bucket {
	b, err := newBucket(Config{Location: "s3://b/p", Endpoint: endpoint, AccessKey: "key", Authorities: authorities}, "secret", &hastyClock{Clock: clock.Real})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.http.CloseIdleConnections)
	return b
}

func TestCreateSurvivesTemporaryFailures(t *testing.T) {
	for name, replies := range map[string][]reply{
		"busy server":         {absent, errorReply("PUT", 503, "SlowDown"), {"PUT", 502, "<html>"}, {"PUT", 200, ""}},
		"lost response":       {absent, {"PUT", 0, ""}, errorReply("PUT", 412, "PreconditionFailed"), {"GET", 206, "data"}},
		"no If-None-Match":    {absent, errorReply("PUT", 501, "NotImplemented"), {"PUT", 200, ""}},
		"unsupported, as 400": {absent, errorReply("PUT", 400, "NotImplemented"), {"PUT", 200, ""}},
		"error in a success":  {absent, errorReply("PUT", 200, "InternalError"), {"PUT", 200, ""}},
		"proxy timeout":       {absent, {"PUT", 522, "<html>"}, {"PUT", 200, ""}},
		"concurrent writer":   {absent, errorReply("PUT", 409, "ConditionalRequestConflict"), {"PUT", 200, ""}},
	} {
		t.Run(name, func(t *testing.T) {
			if err := scripted(t, replies...).Create(t.Context(), "a", []byte("data")); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestErrorsOfTheServerSayWhatToDo(t *testing.T) {
	for want, replies := range map[string][]reply{
		"check the secret key":     {errorReply("GET", 403, "SignatureDoesNotMatch")},
		"create the bucket":        {errorReply("GET", 404, "NoSuchBucket")},
		"check the endpoint":       {{"GET", 404, "<html>"}},
		"renew them":               {errorReply("GET", 400, "ExpiredToken")},
		"check the access key and": {errorReply("GET", 401, "Unauthorized")},
	} {
		t.Run(want, func(t *testing.T) {
			_, err := scripted(t, replies...).Read(t.Context(), "a", 0, ToEnd)
			if text := fmt.Sprint(err); !strings.Contains(text, want) || !strings.Contains(text, "s3://b/p/a") || errors.Is(err, fs.ErrNotExist) {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestARangeIsCutOutIfTheServerIgnoresIt(t *testing.T) {
	if got, err := scripted(t, reply{"GET", 200, "0123456789"}).Read(t.Context(), "a", 2, 3); err != nil || string(got) != "234" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestAListingIsCompleteOrFails(t *testing.T) {
	page := func(key, token string, truncated bool) reply {
		return reply{"GET", 200, fmt.Sprintf("<ListBucketResult><IsTruncated>%v</IsTruncated><NextContinuationToken>%s</NextContinuationToken>"+
			"<Contents><Key>p/%s</Key><Size>1</Size></Contents></ListBucketResult>", truncated, token, key)}
	}
	got, err := scripted(t, page("a", "1", true), page("b/", "2", true), page("c", "", false)).List(t.Context(), "")
	if err != nil || !slices.Equal(got, []Object{{Name: "a", Size: 1}, {Name: "c", Size: 1}}) {
		t.Errorf("got %v, %v", got, err)
	}
	for _, replies := range [][]reply{{page("a", "", true)}, {page("a", "1", true), page("a", "1", true)}, {{"GET", 200, "<html></html>"}}} {
		if got, err := scripted(t, replies...).List(t.Context(), ""); err == nil {
			t.Errorf("%v gave %v", replies, got)
		}
	}
}

func TestAPrivateCAMustBeGiven(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	if err := testBucket(t, server.URL, "").Delete(t.Context(), "a"); !strings.HasSuffix(fmt.Sprint(err), "--ca-file") {
		t.Errorf("without the CA: %v", err)
	}
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	if err := testBucket(t, server.URL, string(ca)).Delete(t.Context(), "a"); err != nil {
		t.Errorf("with the CA: %v", err)
	}
}

// silentServer is a transport whose requests get no response.
type silentServer struct{}

func (silentServer) RoundTrip(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestACheckGivesUpSoonOnAServerThatNeverResponds(t *testing.T) {
	for limit, check := range map[time.Duration]func(context.Context, Store) error{45 * time.Second: Prepare, 15 * time.Second: Probe} {
		synctest.Test(t, func(t *testing.T) {
			b, start := testBucket(t, "http://127.0.0.1", ""), time.Now()
			b.http.Transport = silentServer{}
			if err := check(t.Context(), b); !strings.Contains(fmt.Sprint(err), "the server has not responded") || time.Since(start) != limit {
				t.Errorf("after %v: %v", time.Since(start), err)
			}
		})
	}
}

func FuzzAnErrorResponseGivesOneShortLine(f *testing.F) {
	f.Add(403, "120", []byte("<Error><Code>Access\nDenied</Code><Message>a\nb</Message></Error>"))
	f.Add(307, "https://example.com/", []byte("<html>"))
	f.Fuzz(func(t *testing.T, status int, value string, body []byte) {
		isErrorDocument(body)
		header := http.Header{"Location": {value}, "Retry-After": {value}, "X-Amz-Bucket-Region": {value}}
		if text := parseError(status, header, body).Error(); len(text) > 4096 || strings.Contains(text, "\n") {
			t.Errorf("got %q", text)
		}
	})
}

func TestTheBandwidthLimitPacesATransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		n, err := io.Copy(io.Discard, newPacer(1<<20, clock.Real).reader(t.Context(), strings.NewReader(strings.Repeat("x", 10<<20))))
		if took := time.Since(start).Round(time.Second); err != nil || n != 10<<20 || took != 10*time.Second {
			t.Errorf("%d bytes took %v: %v", n, took, err)
		}
	})
}
