package store

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// handlerTransport serves requests in memory, so no host is resolved or contacted. Without a handler, it refuses connections.
type handlerTransport struct{ handler http.HandlerFunc }

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if h.handler == nil {
		return nil, syscall.ECONNREFUSED
	}
	w := httptest.NewRecorder()
	h.handler(w, r)
	return w.Result(), nil
}

func inMemory(t *testing.T, endpoint string, handler http.HandlerFunc, options ...Option) *bucket {
	b, err := newBucket(Config{Location: "s3://b/p", Endpoint: endpoint, AccessKey: "key"}, "secret", clock.Real, options...)
	if err != nil {
		t.Fatal(err)
	}
	b.http.Transport = handlerTransport{handler}
	return b
}

const testEndpoint = "https://s3.invalid"

func TestARequestIsRetriedForFifteenMinutesWithAMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var messages []string
		busy := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }
		b, start := inMemory(t, testEndpoint, busy, OnRetry(func(text string) { messages = append(messages, text) })), time.Now()
		b.clock = bubbleClock{clock.Real}
		var wg sync.WaitGroup
		for range 16 {
			wg.Go(func() {
				if _, err := b.Read(t.Context(), "a", 0, 1); statusOf(err) != 503 || time.Since(start) != retryLong {
					t.Errorf("after %v: %v", time.Since(start), err)
				}
			})
		}
		wg.Wait()
		if n := len(messages); n < 10 || n > 16 || !strings.Contains(messages[0], "up to 15 more minutes: the server returned 503") || messages[n-1] != "" {
			t.Errorf("got the messages %q", messages)
		}
	})
}

// bubbleClock follows the time of synctest.
type bubbleClock struct{ clock.Clock }

func (bubbleClock) Now() clock.Time { return clock.Time(time.Now().UnixNano()) }

func TestAWrongAddressAndACheckOfTheStoreFailQuickly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unreachable := inMemory(t, testEndpoint, nil)
		failing := inMemory(t, testEndpoint, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) })
		unreachable.clock, failing.clock = bubbleClock{clock.Real}, bubbleClock{clock.Real}
		start := time.Now()
		if unreachable.Delete(t.Context(), "a") == nil || Prepare(t.Context(), failing) == nil || time.Since(start) != 2*retryShort {
			t.Errorf("they took %v", time.Since(start))
		}
	})
}

func TestRetryAfterIsObeyed(t *testing.T) {
	for _, value := range []string{"120", "Sat, 01 Jan 2000 00:02:00 GMT"} {
		synctest.Test(t, func(t *testing.T) {
			start, requests := time.Now(), 0
			b := inMemory(t, testEndpoint, func(w http.ResponseWriter, _ *http.Request) {
				if requests++; time.Since(start) < 2*time.Minute {
					w.Header().Set("Retry-After", value)
					w.WriteHeader(http.StatusTooManyRequests)
				}
			})
			if err := b.Delete(t.Context(), "a"); err != nil || requests != 2 {
				t.Errorf("%s: %d requests: %v", value, requests, err)
			}
		})
	}
}

func TestARedirectChangesOnlyTheRegionOfTheSameProvider(t *testing.T) {
	for _, c := range []struct {
		endpoint         string
		status           int
		region, location string
		want             string // host and region of the second request
	}{
		{testEndpoint, 400, "garage", "", "s3.invalid garage"},
		{testEndpoint, 307, "", "https://other.invalid/b/p/a", ""},
		{testEndpoint, 307, "eu-west-3", "https://s3.eu-west-3.amazonaws.com/b/p/a", "s3.invalid eu-west-3"},
		{"https://s3.amazonaws.com", 301, "eu-west-3", "", "s3.eu-west-3.amazonaws.com eu-west-3"},
		{"https://s3.amazonaws.com", 307, "", "https://b.s3-eu-west-3.amazonaws.com/p/a", "s3.eu-west-3.amazonaws.com eu-west-3"},
		{"https://s3.amazonaws.com", 307, "", "https://host.compute.amazonaws.com/p/a", ""},
		{"https://s3.amazonaws.com", 301, "other.invalid/", "", ""},
		{"http://s3.amazonaws.com", 301, "eu-west-3", "", "s3.amazonaws.com eu-west-3"},
		{"https://s3.wasabisys.com", 307, "", "https://s3.eu-central-1.wasabisys.com/b/p/a", "s3.eu-central-1.wasabisys.com eu-central-1"},
	} {
		var seen []string
		b := inMemory(t, c.endpoint, func(w http.ResponseWriter, r *http.Request) {
			if seen = append(seen, r.URL.Host+" "+strings.Split(r.Header.Get("Authorization"), "/")[2]); len(seen) == 1 {
				w.Header().Set("X-Amz-Bucket-Region", c.region)
				w.Header().Set("Location", c.location)
				w.WriteHeader(c.status)
			}
		})
		err := b.Delete(t.Context(), "a")
		if c.want == "" && (err == nil || len(seen) != 1) {
			t.Errorf("%+v: sent %q: %v", c, seen, err)
		} else if c.want != "" && (errors.Join(err, b.Delete(t.Context(), "a")) != nil || !slices.Equal(seen[1:], []string{c.want, c.want})) {
			t.Errorf("%+v: sent %q: %v", c, seen, err)
		}
	}
}

func TestASessionTokenIsSentAndSigned(t *testing.T) {
	b := inMemory(t, testEndpoint, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Amz-Security-Token") != "token" || !strings.Contains(r.Header.Get("Authorization"), "x-amz-security-token") {
			w.WriteHeader(http.StatusForbidden)
		}
	}, SessionToken("token\r\n"))
	if err := b.Delete(t.Context(), "a"); err != nil {
		t.Error(err)
	}
}

func TestAnErrorInASuccessfulResponseFailsAWriteButNotARead(t *testing.T) {
	document := errorReply("PUT", 200, "QuotaExceeded")
	if err := scripted(t, absent, document).Create(t.Context(), "a", []byte("data")); !strings.Contains(fmt.Sprint(err), "QuotaExceeded") {
		t.Errorf("got %v", err)
	}
	if got, err := scripted(t, reply{"GET", 200, document.body}).Read(t.Context(), "a", 0, ToEnd); err != nil || string(got) != document.body {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestUnauthorizedMeansAWrongKey(t *testing.T) {
	if _, err := scripted(t, errorReply("GET", 401, "Unauthorized")).List(t.Context(), ""); !IsWrongKey(err) {
		t.Errorf("got %v", err)
	}
}

func TestAListingMarksArchivedObjects(t *testing.T) {
	for class, want := range map[string]bool{"DEEP_ARCHIVE": true, "GLACIER": true, "GLACIER_IR": false, "STANDARD": false} {
		page := "<ListBucketResult><Contents><Key>p/a</Key><StorageClass>" + class + "</StorageClass></Contents></ListBucketResult>"
		if got, err := scripted(t, reply{"GET", 200, page}).List(t.Context(), ""); err != nil || got[0].Archived != want {
			t.Errorf("%s: got %v, %v", class, got, err)
		}
	}
}

func TestConcurrentRangedReadsReuseTheirConnections(t *testing.T) {
	const readers, text = 16, "0123456789abcdef"
	var connections atomic.Int32
	var arrived sync.WaitGroup
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		arrived.Done()
		arrived.Wait()
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(text))
	}))
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			connections.Add(1)
		}
	}
	server.Start()
	defer server.Close()
	b := testBucket(t, server.URL, "")
	for range 3 {
		arrived.Add(readers)
		var wg sync.WaitGroup
		for i := range int64(readers) {
			wg.Go(func() {
				if got, err := b.Read(t.Context(), "a", i, 1); err != nil || string(got) != text[i:i+1] {
					t.Errorf("got %q, %v", got, err)
				}
			})
		}
		wg.Wait()
	}
	if n := connections.Load(); n != readers {
		t.Errorf("%d connections, want %d", n, readers)
	}
}

func TestADirectoryThatCannotBeSyncedIsNoErrorButAFailedSyncIs(t *testing.T) {
	for errno, want := range map[syscall.Errno]bool{syscall.EINVAL: true, syscall.ENOTSUP: true, syscall.EIO: false} {
		if err := ignoreUnsupported(&os.PathError{Op: "sync", Err: errno}); (err == nil) != want {
			t.Errorf("%v: got %v", errno, err)
		}
	}
}
