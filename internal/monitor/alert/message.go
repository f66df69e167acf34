package alert

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// What has become of an alert.
const (
	Begins = "begins"
	Worse  = "worse"
	Lasts  = "lasts"
	Flaps  = "flaps"
	Over   = "over"
)

const (
	// lineMax is how many bytes are kept of a sentence.
	lineMax = 400
	// detailsMax is how many problems a message has beyond the first of each alert, and how many moves.
	detailsMax = 20
)

// Message is what a receiver is told at one time.
type Message struct {
	ID      string    `json:"id"` // the same if it is sent again
	Cluster string    `json:"cluster"`
	Node    string    `json:"node"` // that decided
	Time    time.Time `json:"time"`
	Test    bool      `json:"test,omitempty"`
	Alerts  []Item    `json:"alerts,omitempty"` // worst first, those that are over last
	Moves   []Move    `json:"moves,omitempty"`
	Omitted int       `json:"omitted,omitempty"` // problems and moves
	Lost    int       `json:"lost,omitempty"`    // messages before it that were given up
}

// Item is what a message says of one alert.
type Item struct {
	Key      string         `json:"key"` // the same in all messages about it
	Change   string         `json:"change"`
	Severity string         `json:"severity"` // "warning" or "critical"
	Lasted   Seconds        `json:"seconds"`
	Times    int            `json:"times,omitempty"` // that it came while it flapped
	Problems []wire.Problem `json:"problems"`        // the cause first; never empty
}

// Move is that of a floating address.
type Move struct {
	Address string `json:"address"`
	From    string `json:"from"`
	To      string `json:"to"`
}

// String says it in one line.
func (m Move) String() string {
	return fmt.Sprintf("%s: address %s taken over from %s", m.To, m.Address, m.From)
}

// clip makes one line of limited length of any text.
func clip(s string) string {
	if s = ashlar.Escaped(s); len(s) > lineMax {
		return strings.ToValidUTF8(s[:lineMax-3], "") + "..."
	}
	return s
}

func (i *Item) status() string {
	if i.Change == Over {
		return "resolved"
	}
	return i.Severity
}

// headline is the cause, and the worst that follows from it.
func (i *Item) headline() string {
	what := i.Problems[0].What
	if worst := slices.MaxFunc(i.Problems, func(p, q wire.Problem) int { return int(levelOf(p) - levelOf(q)) }); worst.What != what {
		what += "; " + worst.What
	}
	return map[string]string{Worse: "now ", Lasts: "still ", Flaps: "flapping, "}[i.Change] + i.status() + ": " + what
}

func (m *Message) fill(items []Item, moves []Move) {
	order := []string{"critical", "warning", "resolved"}
	slices.SortStableFunc(items, func(a, b Item) int {
		return cmp.Compare(slices.Index(order, a.status()), slices.Index(order, b.status()))
	})
	m.Alerts, m.Moves = items, moves
	m.shorten(detailsMax)
}

// shorten leaves so many moves, and so many details of alerts. What is unavailable is no detail.
func (m *Message) shorten(limit int) {
	keep := min(len(m.Moves), max(limit, 1))
	m.Moves, m.Omitted = m.Moves[:keep], m.Omitted+len(m.Moves)-keep
	for i := range m.Alerts {
		var kept []wire.Problem
		for j, p := range m.Alerts[i].Problems {
			if limit--; limit < 0 {
				p.Next, p.Runbook = "", ""
			}
			if limit >= 0 || j == 0 || unreadable(p) {
				kept = append(kept, p)
			} else {
				m.Omitted++
			}
		}
		m.Alerts[i].Problems = kept
	}
}

// Status is the message in a word: critical, warning, resolved, moved or test.
func (m *Message) Status() string {
	switch {
	case len(m.Alerts) > 0:
		return m.Alerts[0].status()
	case len(m.Moves) > 0:
		return "moved"
	}
	return "test"
}

// Subject is the message in one line.
func (m *Message) Subject() string {
	what, more := "test: this receiver gets Ashlar alerts", 0
	if len(m.Alerts) > 0 {
		what, more = m.Alerts[0].headline(), len(m.Alerts)-1
	} else if len(m.Moves) > 0 {
		what, more = m.Moves[0].String(), len(m.Moves)-1+m.Omitted
	}
	if more > 0 {
		what += fmt.Sprintf(" (and %d more)", more)
	}
	return clip(fmt.Sprintf("[ashlar %s] %s", m.Cluster, what))
}

// Text is the message for people.
func (m *Message) Text() string {
	var b strings.Builder
	say := func(format string, a ...any) { b.WriteString(ashlar.Escaped(fmt.Sprintf(format, a...)) + "\n") }
	for _, i := range m.Alerts {
		if i.Change == Over {
			say("%s is resolved after %v. The problem was:", i.Key, i.Lasted.Duration())
		} else {
			say("%s: %s, first seen %v ago", i.Key, i.Severity, i.Lasted.Duration())
		}
		for _, p := range i.Problems {
			if say("  %s: %s", p.Severity, p.What); p.Next != "" {
				say("    %s", p.Next)
			}
		}
		if i.Change == Flaps {
			say("  This problem keeps recurring. It counts as resolved after an hour without it.")
		} else if i.Times > 1 {
			say("  The problem occurred %d times.", i.Times)
		}
		if page := i.Problems[0].Runbook; page != "" && i.Change != Over {
			say("  %s", page)
		}
		say("")
	}
	for _, move := range m.Moves {
		say("%v", move)
	}
	if m.Omitted > 0 {
		say("%d more details are omitted.", m.Omitted)
	}
	if m.Lost > 0 {
		say("Earlier messages that could not be delivered and were discarded: %d.", m.Lost)
	}
	if m.Test {
		say("This test message was requested with `ashlar alert test`.")
	}
	say("Reported by %s at %s. Run `ashlar status` for the current state.", m.Node, m.Time.UTC().Format("2006-01-02 15:04:05 MST"))
	return b.String()
}

// json is what programs read, and webhooks of the format "ashlar".
func (m *Message) json() []byte {
	return append(encode(struct {
		Status  string `json:"status"`
		Subject string `json:"subject"`
		Text    string `json:"text"`
		*Message
	}{m.Status(), m.Subject(), m.Text(), m}), '\n')
}
