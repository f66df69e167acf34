package alert

import (
	"iter"
	"slices"
	"strings"
)

const (
	// chatMax is the most bytes of a request in the format "slack". Discord has the lowest limit of
	// the services that take this format: 2,000 characters.
	chatMax = 2000
	// briefMax is how many bytes of the cause the shortest version of a message keeps.
	briefMax = 80
)

// versions yields m and then ever shorter versions of it. They lose details first, then the least
// urgent alerts, and finally the end of the first cause.
func (m *Message) versions() iter.Seq[*Message] {
	return func(yield func(*Message) bool) {
		if !yield(m) {
			return
		}
		v := *m
		v.Alerts = slices.Clone(m.Alerts)
		for _, limit := range []int{detailsMax / 4, 0} {
			if v.shorten(limit); !yield(&v) {
				return
			}
		}
		for len(v.Alerts) > 1 {
			keep := len(v.Alerts) * 3 / 4
			if v.Alerts, v.Omitted = v.Alerts[:keep], v.Omitted+len(v.Alerts)-keep; !yield(&v) {
				return
			}
		}
		if len(v.Alerts) == 0 {
			return
		}
		first := &v.Alerts[0]
		first.Problems, v.Omitted = first.Problems[:1], v.Omitted+len(first.Problems)-1
		if cause := &first.Problems[0]; len(cause.What) > briefMax {
			cause.What = strings.ToValidUTF8(cause.What[:briefMax-3], "") + "..."
		}
		yield(&v)
	}
}

// sendFitting sends the longest version of a message that the receiver accepts. After a rejection,
// it tries a version of at most half the size, or else the shortest.
func sendFitting(r *Receiver, m *Message, send func(*Message) (done bool, err error)) (done bool, err error) {
	limit, sent := -1, -1
	if r.Format == "slack" {
		limit = chatMax
	}
	var v *Message
	for v = range m.versions() {
		size := len(webhookBody(r, v))
		if limit >= 0 && size > limit {
			continue
		}
		if done, err = send(v); done || !isRejected(err.Error()) {
			return done, err
		}
		limit, sent = size/2, size
	}
	if sent < 0 || len(webhookBody(r, v)) < sent {
		return send(v)
	}
	return done, err
}
