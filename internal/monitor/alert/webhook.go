package alert

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"strings"
	"time"
)

// Formats are those of webhooks, the default first.
var Formats = []string{"ashlar", "alertmanager", "slack"}

// sendHTTP posts a message to a webhook, or gets the URL of a heartbeat. No error shows the URL.
func sendHTTP(ctx context.Context, r *Receiver, cred Credentials, m *Message) error {
	method, body := http.MethodGet, []byte(nil)
	if r.Kind == Webhook {
		method, body = http.MethodPost, webhookBody(r, m)
	}
	q, err := http.NewRequestWithContext(ctx, method, cred.URL, bytes.NewReader(body))
	if err != nil {
		return errors.New("the URL of the webhook receiver is invalid")
	}
	q.Header.Set("User-Agent", "ashlar")
	if body != nil {
		q.Header.Set("Content-Type", "application/json")
		q.Header.Set("Idempotency-Key", m.ID)
	}
	if cred.Password != "" {
		q.Header.Set("Authorization", "Bearer "+cred.Password)
	}
	c := http.Client{
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: dialer.DialContext, TLSClientConfig: r.tlsConfig(""), DisableKeepAlives: true},
		// A node goes where an administrator said, not where a server does.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	reply, err := c.Do(q)
	if e, ok := errors.AsType[*net.OpError](err); ok {
		return e
	} else if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return e
	} else if err != nil { // it may quote the server, which may quote the request
		return fmt.Errorf("%s did not send a valid HTTP response", r.Server)
	}
	defer reply.Body.Close()
	if reply.StatusCode/100 != 2 {
		return fmt.Errorf("%s returned HTTP %d %s", r.Server, reply.StatusCode, http.StatusText(reply.StatusCode))
	}
	return nil
}

// slackText keeps text from being a link or a mention, and from ending its block.
var slackText = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", "`", "'")

func webhookBody(r *Receiver, m *Message) []byte {
	switch r.Format {
	case "slack":
		return encode(map[string]string{"text": "`" + slackText.Replace(m.Subject()) + "`\n```\n" + slackText.Replace(m.Text()) + "```"})
	case "alertmanager":
		return asAlertmanager(r, m)
	}
	return m.json()
}

// asAlertmanager writes what Prometheus' Alertmanager posts to its webhooks, in version 4.
func asAlertmanager(r *Receiver, m *Message) []byte {
	type labels = map[string]string
	var alerts []map[string]any
	var common labels
	status := "resolved"
	add := func(i Item, about *Message, runbook string) {
		name, subject, _ := strings.Cut(i.Key, "/")
		own := labels{"alertname": "ashlar_" + name, "cluster": m.Cluster, "subject": subject, "severity": i.Severity}
		a := map[string]any{
			"status": "resolved", "labels": own, "startsAt": m.Time.Add(-i.Lasted.Duration()), "endsAt": m.Time, "generatorURL": "",
			"annotations": labels{"summary": about.Subject(), "description": about.Text(), "runbook_url": runbook},
			"fingerprint": fmt.Sprintf("%.8x", sha256.Sum256([]byte(m.Cluster+"/"+i.Key))),
		}
		if i.Change != Over {
			status, a["status"], a["endsAt"] = "firing", "firing", time.Time{}
		}
		if alerts = append(alerts, a); common == nil {
			common = maps.Clone(own)
		}
		maps.DeleteFunc(common, func(k, v string) bool { return own[k] != v })
	}
	for _, i := range m.Alerts {
		one := *m
		one.Alerts = []Item{i}
		add(i, &one, i.Problems[0].Runbook)
	}
	if alerts == nil {
		add(Item{Key: m.Status(), Severity: "info"}, m, "")
	}
	return encode(map[string]any{
		"version": "4", "groupKey": alerts[0]["fingerprint"], "truncatedAlerts": 0, "status": status, "receiver": r.Name, "externalURL": "",
		"groupLabels": labels{"cluster": m.Cluster}, "commonLabels": common, "commonAnnotations": labels{"summary": m.Subject()}, "alerts": alerts,
	})
}
