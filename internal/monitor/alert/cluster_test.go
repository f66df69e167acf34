package alert

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var (
	testSecret = []byte("0123456789abcdef0123456789abcdef")
	errAway    = errors.New("no answer")
	// The times of day of the nodes are years apart, in every test.
	skews = map[string]time.Duration{"n1": 0, "n2": 20000 * time.Hour, "n3": -20000 * time.Hour}
)

// world is the services of three nodes in virtual time, with default settings and the receiver ops.
type world struct {
	t    *testing.T
	docs documenttest.Memory
	dir  string

	mu            sync.Mutex
	nodes         map[string]*testNode
	leader        string
	look          Look
	blocked       []string // nodes that reach no receiver, and receivers that nobody reaches
	full          bool     // the masters store nothing
	slow          time.Duration
	refuse        func(*Message) error // the receivers' answer; nil accepts all
	got           map[string][]Message // by receiver
	reads, writes int
}

type testNode struct {
	*world
	name    string
	service *Service
	stop    func()
}

func inWorld(t *testing.T, f func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, dir: t.TempDir(), nodes: map[string]*testNode{}, leader: "n1", got: map[string][]Message{}}
		w.look.Relays = []Relay{{"n1", "n1"}, {"n2", "n2"}, {"n3", "n3"}}
		for name := range skews {
			w.start(name)
		}
		defer func() { w.kill(slices.Collect(maps.Keys(w.nodes))...); w.pass(sendMax) }()
		w.add(Receiver{Name: "ops"})
		w.pass(time.Minute + time.Second)
		f(w)
	})
}

func (w *world) do(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) start(name string) {
	ctx, cancel := context.WithCancel(w.t.Context())
	var wg sync.WaitGroup
	n := &testNode{world: w, name: name, stop: func() { cancel(); wg.Wait() }}
	n.service = New(Node{Relay: Relay{name, name}, Cluster: n, ClusterID: "c", File: filepath.Join(w.dir, name),
		Wall: func() time.Time { return time.Now().Add(skews[name]) }, Logger: slog.New(slog.DiscardHandler)})
	n.service.send = n.send
	w.do(func() { w.nodes[name] = n })
	wg.Go(func() { n.service.Run(ctx) })
}

func (w *world) kill(names ...string) {
	for _, name := range names {
		w.nodes[name].stop()
		w.do(func() { delete(w.nodes, name) })
	}
}

func (w *world) elect(name string) { w.do(func() { w.leader = name; w.look.Term++ }) }

func (w *world) wrong(problems ...wire.Problem) { w.do(func() { w.look.Problems = problems }) }

func (w *world) config() *Config {
	c, err := ReadConfig(w.t.Context(), &w.docs)
	w.must(err)
	return c
}

func (w *world) add(r Receiver) {
	if r.Format = cmp.Or(r.Format, Formats[0]); r.Kind == "" {
		r.Kind = Webhook
	}
	w.must(w.config().Add(w.t.Context(), &w.docs, testSecret, &r, Credentials{URL: "http://receiver.invalid"}))
}

func (w *world) silence(what string, d time.Duration) {
	w.must(w.config().Silence(w.t.Context(), &w.docs, Silence{What: what, For: seconds(d)}))
}

func (w *world) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (w *world) take(receiver string) (got []Message) {
	w.do(func() { got, w.got[receiver] = w.got[receiver], nil })
	return got
}

// told checks all messages that a receiver got since it was last asked.
func (w *world) told(receiver string, want ...string) []Message {
	w.t.Helper()
	var all []string
	got := w.take(receiver)
	for _, m := range got {
		var parts []string
		for _, i := range m.Alerts {
			parts = append(parts, i.Key+" "+i.Change)
		}
		for _, move := range m.Moves {
			parts = append(parts, move.From+">"+move.To)
		}
		all = append(all, strings.Join(parts, ", "))
	}
	if !slices.Equal(all, want) {
		w.t.Fatalf("%s is told %q, want %q", receiver, all, want)
	}
	return got
}

// within lets time pass, in which ops is told just this.
func (w *world) within(d time.Duration, want ...string) []Message {
	w.t.Helper()
	w.pass(d)
	return w.told("ops", want...)
}

func (n *testNode) send(_ context.Context, r *Receiver, m *Message) (done bool, err error) {
	var slow time.Duration
	n.do(func() {
		if slices.Contains(n.blocked, n.name) || slices.Contains(n.blocked, r.Name) {
			err = errAway
			return
		}
		if n.refuse != nil {
			if err = n.refuse(m); err != nil {
				return
			}
		}
		n.got[r.Name], slow = append(n.got[r.Name], *m), n.slow
	})
	<-time.After(slow)
	return err == nil, err
}

func (n *testNode) Leads() (leads bool) {
	n.do(func() { leads = n.leader == n.name })
	return leads
}

func (n *testNode) Look(context.Context) (l *Look, _ error) {
	n.do(func() { l = new(n.look) })
	return l, nil
}

func (n *testNode) Leaderless(context.Context) wire.Problem {
	return risk("unavailable", wire.ProblemNoLeader, "", "")
}

func (n *testNode) Documents(ctx context.Context, prefix string) ([]ashlar.Document, uint64, error) {
	led := false
	if n.do(func() { n.reads++; led = n.leader != "" }); !led {
		<-ctx.Done()
		return nil, 0, errAway
	}
	return n.docs.Documents(ctx, prefix)
}

func (n *testNode) PutDocuments(ctx context.Context, docs ...ashlar.Document) error {
	size, full := 0, false
	for _, d := range docs {
		if size += len(d.Value); len(d.Value) > 64<<10 || size > 512<<10 {
			n.t.Errorf("the masters take no %d bytes in %s, of %d", len(d.Value), d.Name, size)
		}
	}
	if n.do(func() { n.writes++; full = n.full }); full {
		return errors.New("no room")
	}
	return n.docs.PutDocuments(ctx, docs...)
}

func (n *testNode) WatchDocuments(ctx context.Context, prefix string, revision uint64) (uint64, error) {
	return n.docs.WatchDocuments(ctx, prefix, revision)
}

func (n *testNode) Ask(ctx context.Context, addr string, q, reply wire.Message) error {
	var to *testNode
	if n.do(func() { to = n.nodes[addr] }); to == nil || ctx.Err() != nil {
		return errAway
	}
	r, err := to.service.Deliver(ctx, q.(*wire.DeliverAlert))
	if err == nil {
		*reply.(*wire.AlertDelivery) = *r
	}
	return err
}

func risk(severity, kind, subject, node string) wire.Problem {
	return wire.Problem{Severity: severity, Kind: kind, Subject: subject, Node: node, What: strings.TrimSpace(kind + " " + subject), Next: "mend it"}
}

var (
	oneReplica = risk("at risk", wire.ProblemGroupsOneCopy, "", "")
	noReplica  = risk("unavailable", wire.ProblemGroupsUnavailable, "", "")
	full       = risk("degraded", wire.ProblemDiskFull, "7", "n3")
	failed     = risk("warning", wire.ProblemDiskFailed, "4", "n2")
)

// lost is what status says when a node is, and more.
func lost(node string, more ...wire.Problem) []wire.Problem {
	return append(more, oneReplica, risk("at risk", wire.ProblemMastersNoSpare, "", ""), risk("warning", wire.ProblemMasterDown, node, node),
		risk("warning", wire.ProblemNodeDown, node, node), risk("warning", wire.ProblemGatewaySilent, node, node))
}
