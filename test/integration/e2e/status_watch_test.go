//go:build integration

package e2e

import (
	"strings"

	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/monitor/alert/alerttest"
	"github.com/ashlarfs/ashlar/test/harness/browser"
)

// watchers are the other ways in which people learn what status says.
type watchers struct {
	*cluster
	mail   alerttest.Server
	page   *browser.Browser
	key    string // of the alert that stands
	before int    // how many mails there were when all was well
}

// watch has a cluster that is well send mail, and soon.
func (c *cluster) watch() *watchers {
	w := &watchers{cluster: c, page: browser.Start(c.T)}
	w.page.SignIn(c.Ashlar("console", "login"))
	c.Ashlar("alert", "set", "--after", "2s", "--warn-after", "4s", "--leaderless-after", "4s", "--flapping", "0")
	c.Ashlar("alert", "add", "mail", "ops@example.com", "--smtp", w.mail.Start(c.T), "--tls", "none")
	return w
}

// see waits, while a fault stands, until all show a kind of problem. key is that of its alert.
func (w *watchers) see(kind, key string) {
	w.T.Helper()
	w.key = key
	w.Eventually("a metric shows "+kind, func() bool { return w.hasSeries(`ashlar_problem{kind="` + kind + `"`) })
	w.Eventually("a mail tells of "+kind, func() bool { return len(w.mails(": ")) > 0 })
	for _, n := range w.DevStatus().Nodes {
		if n.State == "running" {
			w.page.Open("http://" + n.Console)
			w.page.Sees("[data-kind="+kind+"]", "Runbook")
		}
	}
}

// mails returns the subjects of those since all was well with a line that begins with the key, and goes on so.
func (w *watchers) mails(then string) (subjects []string) {
	for _, m := range w.mail.Mails("")[w.before:] {
		if strings.Contains("\n"+m.Text, "\n"+w.key+then) {
			subjects = append(subjects, m.Subject)
		}
	}
	return subjects
}

// well waits until a fault is over for all. It was in one mail, and its end in another.
func (w *watchers) well() {
	w.T.Helper()
	w.cluster.well()
	w.page.Sees("h1", "The cluster is healthy")
	w.Eventually("the metrics show that all is well", func() bool { return w.hasSeries(`ashlar_health{state="ok"} 1`) })
	w.Eventually("the end of "+w.key+" is told, and nothing is left to tell", func() bool {
		if len(w.mails(" is resolved")) == 0 {
			return false
		}
		var o alert.Overview
		w.JSON(&o, "alert", "list")
		return len(o.Alerts) == 0 && o.Receivers[0].Waiting == 0
	})
	if began, ended := w.mails(": "), w.mails(" is resolved"); len(began) != 1 || len(ended) != 1 {
		w.T.Errorf("%s is told by %q, its end by %q", w.key, began, ended)
	}
	for _, m := range w.mail.Mails("")[w.before:] {
		w.T.Log("mail:", m.Subject)
		w.before++
	}
}
