//go:build integration

package console

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/monitor/alert/alerttest"
	"github.com/ashlarfs/ashlar/test/harness"
)

// mailTo has the cluster send mail to a server.
func (c *cluster) mailTo(s *alerttest.Server) {
	c.Ashlar("alert", "add", "mail", "ops@example.com", "--smtp", s.Start(c.T), "--tls", "none")
}

// oneMail waits for a mail with some words, and fails if the test ends with a second.
func (c *cluster) oneMail(s *alerttest.Server, with string) alerttest.Mail {
	c.T.Helper()
	c.Eventually("a mail says "+with, func() bool { return len(s.Mails(with)) > 0 })
	c.T.Cleanup(func() {
		if all := s.Mails(with); len(all) != 1 {
			c.T.Errorf("%d mails say %q: %v", len(all), with, all)
		}
	})
	return s.Mails(with)[0]
}

// From kill -9 to the mail is what was configured. ASHLAR_ALERT_AFTER=30s measures the default.
func TestAlertsComeWhenTheyAreDue(t *testing.T) {
	after, err := time.ParseDuration(os.Getenv("ASHLAR_ALERT_AFTER"))
	if err != nil {
		after = 4 * time.Second
	}
	c, mail := start(t), new(alerttest.Server)
	c.Ashlar("alert", "set", "--after", after.String(), "--name", "main")
	c.mailTo(mail)
	_, others := c.leader()
	killed := time.Now()
	c.Dev("kill", others[0])
	m := c.oneMail(mail, "node/"+others[0]+": ")
	t.Logf("%.1f s from kill -9 to the mail, with --after %v:\n%s\n\n%s", m.At.Sub(killed).Seconds(), after, m.Subject, m.Text)
	harness.WarnIfSlow(t, "the mail", m.At.Sub(killed), after+20*time.Second)
	if took := m.At.Sub(killed); took < after/2 || !strings.HasPrefix(m.Subject, "[ashlar main] critical: ") {
		t.Errorf("after %v: %s", took, m.Subject)
	}
	downFor := regexp.MustCompile(`has been down for \S+`)
	first := downFor.FindString(c.Ashlar("alert", "list"))
	c.Eventually("the list does not stay at "+first, func() bool { return downFor.FindString(c.Ashlar("alert", "list")) != first })
	c.Dev("start", others[0])
	c.oneMail(mail, "node/"+others[0]+" is resolved")
}

// The leader dies at the worst moment: the mail server has a message and has not said so, and a
// webhook has not taken its own yet.
func TestAlertsOutliveTheirLeader(t *testing.T) {
	const what, key = "repair_paused/default", "/k3y-of-the-hook"
	var open atomic.Bool
	var posts, beats atomic.Int32
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch b, _ := io.ReadAll(r.Body); {
		case r.Method == http.MethodGet:
			beats.Add(1)
		case !open.Load() || r.URL.Path != key:
			w.WriteHeader(http.StatusServiceUnavailable)
		case strings.Contains(string(b), what):
			posts.Add(1)
		}
	}))
	t.Cleanup(hook.Close)
	dead := make(chan struct{})
	answer := sync.OnceFunc(func() { close(dead) })
	defer answer()
	c, mail := start(t), &alerttest.Server{Taken: func(m alerttest.Mail) {
		if strings.Contains(m.Text, what) {
			<-dead
		}
	}}
	c.Ashlar("alert", "set", "--after", "1s", "--warn-after", "1s", "--flapping", "0")
	c.mailTo(mail)
	c.Ashlar("alert", "add", "webhook", hook.URL+key)
	c.Ashlar("alert", "add", "heartbeat", hook.URL+key, "--every", "1s")

	c.Ashlar("repair", "pause", "default")
	c.oneMail(mail, what+": ")
	leader, others := c.leader()
	c.Dev("kill", leader)
	answer()
	c.Eventually("the next leader tells of the last", func() bool { return len(mail.Mails("node/"+leader+": ")) > 0 })
	c.Eventually("a mail tells of the webhook", func() bool { return len(mail.Mails("cannot deliver alerts to receiver webhook")) > 0 })
	open.Store(true)
	beats.Store(0)
	c.Ashlar("repair", "resume", "default")
	c.oneMail(mail, what+" is resolved")
	c.Eventually("the webhook has all, and the heart beats", func() bool {
		var o alert.Overview
		return beats.Load() > 0 && json.Unmarshal([]byte(c.Ashlar("alert", "list", "-json")), &o) == nil && o.Receivers[2].Waiting == 0
	})
	if n := posts.Load(); n != 2 {
		t.Errorf("the webhook is told %d times", n)
	}

	events := c.Ashlar("events", "-json")
	if !strings.Contains(events, "alert add webhook") || strings.Contains(events, "alerted/") {
		t.Errorf("the events are\n%s", events)
	}
	shown := events + c.Ashlar("alert", "list", "-json") + c.fileOf(others[0], "log") + c.fileOf(others[1], "log") + c.fileOf(leader, "log")
	if strings.Contains(shown, key) {
		t.Errorf("the URL is shown:\n%s", shown)
	}
}

func TestAWebhookOfTheConsoleHasItsToken(t *testing.T) {
	var got atomic.Value
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { got.Store(r.Header.Get("Authorization")) }))
	t.Cleanup(hook.Close)
	v := start(t).visitor("n1")
	v.link("n1")
	for token, want := range map[string]string{"t0ken": "Bearer t0ken", "": ""} {
		v.run("alert add webhook", "arg1", hook.URL, "secret", token)
		if v.run("alert test"); got.Load() != want {
			t.Errorf("the webhook is shown %q, want %q", got.Load(), want)
		}
		v.run("alert remove", "arg1", "webhook")
	}
}

func TestAnEditedWebhookKeepsItsTokenOnlyForTheSameServer(t *testing.T) {
	var got atomic.Value
	record := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		got.Store(r.URL.Path + " " + r.Header.Get("Authorization"))
	})
	hook, other := httptest.NewServer(record), httptest.NewServer(record)
	t.Cleanup(hook.Close)
	t.Cleanup(other.Close)
	c := start(t, "--nodes", "1")
	v := c.visitor("n1")
	v.link()
	v.run("alert add webhook", "arg1", hook.URL+"/k3y-a", "secret", "one")
	v.send("/run/alert/edit", http.StatusUnprocessableEntity, "give it again", "arg1", "webhook", "--url", other.URL)
	v.send("/run/alert/edit", http.StatusUnprocessableEntity, "does not apply", "arg1", "webhook", "--user", "alice")
	for _, x := range [][]string{
		{"/k3y-a Bearer one", "--format", "slack"},
		{"/k3y-b Bearer one", "--url", hook.URL + "/k3y-b"},
		{"/k3y-b Bearer two", "secret", "two", "was", "url="},
		{"/k3y-c Bearer three", "--url", other.URL + "/k3y-c", "secret", "three"},
	} {
		v.run("alert edit", append(x[1:], "arg1", "webhook")...)
		if v.run("alert test"); got.Load() != x[0] {
			t.Errorf("%q: the webhook got %q", x, got.Load())
		}
	}
	if strings.Contains(v.expect("/run/alert/edit?arg1=webhook", "slack")+c.Ashlar("events", "-json")+c.Logs(), "k3y-") {
		t.Error("the form or a log shows the URL")
	}
}

func (c *cluster) fileOf(node, name string) string {
	b, _ := os.ReadFile(filepath.Join(c.Dir, node, name))
	return string(b)
}

func TestAlertsOfANodeThatStartsAlone(t *testing.T) {
	c, mail := start(t), new(alerttest.Server)
	c.Ashlar("alert", "set", "--after", "2s", "--leaderless-after", "2s")
	c.mailTo(mail)
	c.Eventually("n1 knows the receiver", func() bool { return strings.Contains(c.fileOf("n1", "data/alerts"), "receiver/mail") })
	for _, node := range []string{"n1", "n2", "n3"} {
		c.Dev("kill", node)
	}
	c.Dev("start", "n1")
	c.Eventually("n1 says that it is alone", func() bool { return len(mail.Mails("n1 reports: there is no leader: 1 of 3 masters respond")) > 0 })
	c.Dev("start", "n2")
	c.oneMail(mail, "no_leader is resolved")
}
