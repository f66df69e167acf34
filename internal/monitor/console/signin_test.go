package console

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestWrongPasswordsSlowOnlyTheirClientBehindATrustedProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		docs := &documenttest.Memory{}
		gate := access.NewGate(docs, nil)
		var wg sync.WaitGroup
		t.Cleanup(wg.Wait)
		wg.Go(func() { gate.Run(t.Context()) })
		synctest.Wait()
		must(t, docs.PutDocuments(t.Context(), ashlar.Document{Name: wire.ProxiesDocument, Value: []byte(`{"networks":["192.0.2.1/32"]}`)}))
		synctest.Wait()
		h := New(t.Context(), Config{Gate: gate, Logger: quiet}).Guard(http.NotFoundHandler())
		waits := func(peer, forwardedFor string) bool {
			r, began := httptest.NewRequest("GET", "https://n1/metrics", nil), time.Now()
			r.RemoteAddr = peer + ":1"
			r.Header.Set("X-Forwarded-For", forwardedFor)
			r.SetBasicAuth("alice", "wrong")
			h.ServeHTTP(httptest.NewRecorder(), r)
			return time.Since(began) > 0
		}
		const proxy, guesser, other = "192.0.2.1", "198.51.100.1", "198.51.100.2"
		for range 10 {
			waits(proxy, guesser)
		}
		if waits(proxy, other) {
			t.Error("another client of the proxy waits")
		}
		if !waits(proxy, other+", "+guesser) || !waits(guesser, other) {
			t.Error("a forged header avoids the limit")
		}
	})
}
