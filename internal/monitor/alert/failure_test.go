package alert

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/monitor/alert/alerttest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func response(status int, retryAfter string) error {
	header := http.Header{"Retry-After": {retryAfter}, "Date": {"Fri, 31 Dec 1999 23:58:00 GMT"}}
	return httpFailure("server", &http.Response{StatusCode: status, Header: header})
}

func TestARefusedMessageDoesNotBlockTheNext(t *testing.T) {
	for status, delay := range map[int]time.Duration{http.StatusBadRequest: minute, http.StatusInternalServerError: 25 * minute} {
		inWorld(t, func(w *world) {
			w.do(func() {
				w.refuse = func(m *Message) error {
					if m.Alerts[0].Key == "disk/4" {
						return response(status, "")
					}
					return nil
				}
			})
			w.wrong(failed)
			w.within(2 * minute)
			w.wrong(lost("n3", failed)...)
			if m := w.within(delay, "node/n3 begins")[0]; m.Lost != 1 {
				w.t.Errorf("after HTTP %d, the next message reports %d lost messages", status, m.Lost)
			}
		})
	}
}

func TestMessagesAreKeptWhileTheReceiverTakesNone(t *testing.T) {
	for _, status := range []int{http.StatusUnauthorized, http.StatusNotFound, http.StatusTooManyRequests, http.StatusServiceUnavailable} {
		inWorld(t, func(w *world) {
			w.do(func() { w.refuse = func(*Message) error { return response(status, "") } })
			w.wrong(failed)
			w.within(minute)
			w.wrong()
			w.within(hour)
			w.do(func() { w.refuse = nil })
			w.within(retryMax+minute, "disk/4 begins", "disk/4 over")
		})
	}
}

func TestNoNodeSendsBeforeRetryAfterEvenUnderANewLeader(t *testing.T) {
	inWorld(t, func(w *world) {
		var tries []time.Time
		w.do(func() {
			w.refuse = func(*Message) error {
				if tries = append(tries, time.Now()); len(tries) == 1 {
					return response(http.StatusTooManyRequests, "600")
				}
				return nil
			}
		})
		w.wrong(failed)
		w.within(minute)
		w.elect("n2")
		w.within(11*minute, "disk/4 begins")
		if pause := tries[1].Sub(tries[0]); pause < 10*minute {
			w.t.Errorf("the second request came after %v", pause)
		}
	})
}

func FuzzRetryAfter(f *testing.F) {
	want := map[string]time.Duration{
		"120": 2 * minute, " 0.3 ": second, "Fri, 31 Dec 1999 23:59:00 GMT": minute, "Fri, 31 Dec 1999 23:00:00 GMT": 0,
		"1e30": deferMax, "-5": 0, "NaN": 0, "soon": 0, "": 0,
	}
	for text := range want {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got := deferral(response(http.StatusTooManyRequests, text).Error())
		if d, known := want[text]; known && got != d || got < 0 || got > deferMax || deferral(deferredPrefix+text) > deferMax {
			t.Errorf("%q is read as %v", text, got)
		}
	})
}

func TestEachIncidentKeepsItsAlertmanagerGroupKey(t *testing.T) {
	inWorld(t, func(w *world) {
		r := Receiver{Name: "pager", Format: "alertmanager"}
		w.add(r)
		open := map[string]bool{}
		wantOpen := func(n int, problems ...wire.Problem) {
			w.wrong(problems...)
			w.pass(10 * minute)
			for _, m := range w.take("pager") {
				var body struct{ GroupKey, Status string }
				w.must(json.Unmarshal(webhookBody(&r, &m), &body))
				if open[body.GroupKey] = true; body.Status == "resolved" {
					delete(open, body.GroupKey)
				}
			}
			if len(open) != n {
				w.t.Fatalf("%d incidents are open, want %d", len(open), n)
			}
		}
		other := risk("warning", wire.ProblemDiskFailed, "5", "n2")
		wantOpen(2, failed, other)
		wantOpen(1, other)
		wantOpen(2, failed, other)
		wantOpen(0)
	})
}

// rack returns a long message about some nodes.
func rack(nodes int, text string) *Message {
	m := &Message{ID: "ID1", Cluster: "c"}
	for n := range nodes {
		cause := wire.Problem{Severity: "warning", What: fmt.Sprintf("n%d is down %s", n, text), Next: strings.Repeat("advice ", 40)}
		m.Alerts = append(m.Alerts, Item{Key: fmt.Sprint("node/n", n), Change: Begins, Severity: "critical", Problems: []wire.Problem{cause, cause, cause}})
	}
	return m
}

func TestAMessageIsShortenedToWhatItsReceiverTakes(t *testing.T) {
	for _, c := range []struct {
		format          string
		limit, requests int
		m               *Message
		want            string
	}{
		{"slack", 2000, 1, rack(8, ""), "n7 is down"},
		{"slack", 2000, 1, rack(200, "ü"), "more details are omitted"},
		{"slack", 2000, 1, rack(1, strings.Repeat("<", lineMax)), "n0 is down"},
		{"ashlar", 4096, 3, rack(4, ""), "n3 is down"},
		{"alertmanager", 1200, 2, rack(1, ""), "n0 is down"},
	} {
		bodies := make(chan []byte, 64)
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			b, _ := io.ReadAll(r.Body)
			if bodies <- b; len(b) > c.limit {
				w.WriteHeader(http.StatusRequestEntityTooLarge)
			}
		}))
		before := c.m.Text()
		send(t, Node{}, Receiver{Kind: Webhook, Format: c.format}, Credentials{URL: s.URL}, c.m, "")
		s.Close()
		close(bodies)
		requests, last := len(bodies), ""
		for b := range bodies {
			last = string(b)
		}
		if requests > c.requests || !strings.Contains(last, c.want) || c.m.Text() != before {
			t.Errorf("%s: %d requests, the last is %s", c.format, requests, last)
		}
	}
	server := &alerttest.Server{SizeMax: 1500}
	r := Receiver{Kind: Mail, Server: server.Start(t), TLS: NoTLS, To: []string{"a@example.com"}}
	if send(t, Node{}, r, Credentials{}, rack(4, ""), ""); len(server.Mails("n3 is down")) != 1 {
		t.Errorf("the mail server has %v", server.Mails(""))
	}
	r.Server = (&alerttest.Server{SizeMax: 1}).Start(t)
	send(t, Node{}, r, Credentials{}, rack(4, ""), rejectedPrefix+"552")
}

func TestAMailThatIsConfirmedLateOrNeverCountsAsSent(t *testing.T) {
	for delay, problem := range map[time.Duration]string{9 * minute: "<nil>", hour: "did not confirm the message within 10m"} {
		synctest.Test(t, func(t *testing.T) {
			server := &alerttest.Server{Taken: func(alerttest.Mail) { <-time.After(delay) }}
			client, conn := net.Pipe()
			served := make(chan struct{})
			go func() {
				defer close(served)
				<-time.After(4 * minute) // before the greeting
				server.Serve(conn)
			}()
			done, err := submit(client, &Receiver{TLS: NoTLS, To: []string{"a@example.com"}}, Credentials{}, about("x"))
			if err := errors.Join(err, client.Close()); !done || !strings.Contains(fmt.Sprint(err), problem) {
				t.Errorf("after %v: done %v, %v", delay, done, err)
			}
			<-served
		})
	}
}

func TestNoOtherNodeRepeatsASlowDelivery(t *testing.T) {
	inWorld(t, func(w *world) {
		w.do(func() { w.slow = 9 * minute })
		w.wrong(failed)
		w.pass(3 * minute)
		w.elect("n3")
		w.within(hour, "disk/4 begins")
	})
}
