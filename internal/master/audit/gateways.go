package audit

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// happened adds the cluster's events that show in what a node has written by itself.
func (c *change) happened(log event.Log) error {
	log.By, log.Source = wire.Actor{}, event.Cluster
	switch c.prefix {
	case addressNodePrefix:
		return c.addresses(log)
	case backupStatePrefix:
		return log.Add(c.backupOutcomes()...)
	case gatewayPrefix:
		switch was, now := decode[struct{ Away bool }](c); {
		case now.Away && !was.Away:
			return log.Add(wire.Event{Kind: c.kind, Subject: c.subject, What: "stopped"})
		case was.Away && !now.Away, c.verb == created:
			return log.Add(wire.Event{Kind: c.kind, Subject: c.subject, What: "started"})
		}
	case schedulePrefix:
		was, now := decode[struct{ Error string }](c)
		return log.Add(trouble(c.kind, c.subject, was.Error, now.Error, "is failing", "works again")...)
	}
	return nil
}

// trouble words that something has begun to have a reason to fail, or has none any more.
func trouble(kind, subject, was, now string, begins, ends string) []wire.Event {
	switch {
	case was == "" && now != "":
		return []wire.Event{{Kind: kind, Subject: subject, What: begins, Cause: now}}
	case was != "" && now == "":
		return []wire.Event{{Kind: kind, Subject: subject, What: ends}}
	}
	return nil
}

// addresses adds what a gateway says of floating addresses: state.AddressNode.
func (c *change) addresses(log event.Log) error {
	was, now := decode[struct {
		Session uint64 `json:"life"`
		Has     map[string]struct {
			Epoch uint64 `json:"turn"`
		}
		Failed, Ailing string
		Expired        map[string]struct {
			Epoch   uint64 `json:"turn"`
			Stalled int64  `json:"stalled_ms"`
		} `json:"lapsed"`
	}](c)
	events := trouble(wire.EventGateway, c.subject, cmp.Or(was.Failed, was.Ailing), cmp.Or(now.Failed, now.Ailing),
		"cannot hold floating addresses", "can hold floating addresses again")
	for _, addr := range slices.Sorted(maps.Keys(now.Expired)) {
		expiry := now.Expired[addr]
		if expiry == was.Expired[addr] {
			continue
		}
		events = append(events, wire.Event{
			Kind: wire.EventAddress, Subject: addr, What: "expired on " + c.subject, Cause: wire.AddressExpiryCause(expiry.Stalled), Epoch: ashlar.Epoch(expiry.Epoch),
		})
	}
	for _, addr := range slices.Sorted(maps.Keys(now.Has)) {
		if old, had := was.Has[addr]; had && old == now.Has[addr] {
			continue
		}
		last, err := event.Swap(log.Tx, addressPrefix+addr, fmt.Sprint(now.Session, " ", c.subject))
		if err != nil {
			return err
		}
		cause, err := whyMoved(log.Tx, last)
		if err != nil {
			return err
		}
		if expiry, ok := now.Expired[addr]; ok && expiry.Epoch+1 >= now.Has[addr].Epoch {
			cause = "it had expired there"
		}
		events = append(events, wire.Event{
			Kind: wire.EventAddress, Subject: addr, What: "is held by " + c.subject, Cause: cause, Epoch: ashlar.Epoch(now.Has[addr].Epoch),
		})
	}
	return log.Add(events...)
}

// whyMoved says what became of who had an address last, given its session and name.
func whyMoved(tx meta.Tx, last string) (string, error) {
	number, name, ok := strings.Cut(last, " ")
	if !ok {
		return "", nil
	}
	id, _ := strconv.ParseUint(number, 10, 64) // 0 is no session
	_, err := session.Live(tx, ashlar.SessionID(id))
	if errors.Is(err, ashlar.NoSession) {
		return name + " held it, and its session ended", nil
	}
	return name + " released it", err
}
