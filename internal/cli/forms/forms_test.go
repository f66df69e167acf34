package forms

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"html"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/monitor/activity"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

func offered() map[string]*console.Command { return NewCommands(nil, NewRoot).List() }

// notOffered has, by the reason, the commands (with all below them) and flags that the console has not.
var notOffered = map[string][]string{
	"uses the files, devices or programs of a machine": {
		"serve", "mount", "dev", "install", "doctor", "inspect", "man", "nbd", "csi", "node join", "trust secret", "smb join", "smb leave",
		"image import", "image export", "send", "receive", "fs cp", "export tls-files", "export import --nfs-conf", "address import --programs", "target import --pool",
		"image attach", "image attachments", "image reattach", "image detach",
		"config diff", "config apply", "config export --output", "metadata fetch", "metadata verify", "metadata restore", "metadata set --directory",
		"backup keygen", "backup find", "backup verify", "backup restore-site", "backup restore --local", "backup run --new-store",
		"--secret-key-file", "--password-file", "--secret-file", "--token-file",
	},
	"is about the machine that runs it":       {"version", "dns test", "image bench", "lock run", "lock hold", "lock ctdb"},
	"is another's language for the same":      {"ctdb", "tgtadm", "tgt-admin", "target dump", "monitoring"},
	"is about what users have in files":       {"fs cat", "fs stat", "fs info", "image diff", "snapshot diff", "fs snapshot --leftovers", "fs snapshot --recursive", "metadata changes"},
	"is what the pages are":                   {"status", "top", "--wait", "--timeout", "--follow"},
	"would outlast the user who asked for it": {"console login"},
	"would give a private key to the cluster": {"backup add --key-file", "backup set --key-file"},
	"comes from the backup job": {
		"backup restore --endpoint", "backup restore --region", "backup restore --virtual-hosted", "backup restore --access-key", "backup restore --ca-file",
		"backup ls --endpoint", "backup ls --region", "backup ls --virtual-hosted", "backup ls --access-key", "backup ls --ca-file",
		"backup list --endpoint", "backup list --region", "backup list --virtual-hosted", "backup list --access-key", "backup list --ca-file",
	},
	"is the opposite of --data-only":    {"key set --configure"},
	"would show stored secrets":         {"config export --secrets"},
	"is for a cluster without a leader": {"node force-quorum"},
}

func TestConsoleHasEveryCommandOrSaysWhyNot(t *testing.T) {
	var out []string
	for _, names := range notOffered {
		out = append(out, names...)
	}
	found := 0
	var visit func(c *cobra.Command, left bool)
	visit = func(c *cobra.Command, left bool) {
		name := strings.TrimPrefix(c.CommandPath(), "ashlar ")
		left = left || c.Hidden || slices.Contains(out, name)
		o, ok := offers[name]
		if ok {
			found++
		}
		if !c.HasSubCommands() && ok == left {
			t.Errorf("%q belongs into one of offers and notOffered", name)
		}
		if ok && (c.RunE == nil || c.PreRunE != nil || c.PreRun != nil) {
			t.Errorf("%q is more than its RunE", name)
		}
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			has := slices.Contains(o.formFlags(c), f.Name) || o.fixed[f.Name] != "" || slices.Contains(confirmingFlags, f.Name)
			if ok && has == (slices.Contains(out, "--"+f.Name) || slices.Contains(out, name+" --"+f.Name)) {
				t.Errorf("%q: --%s belongs into one of offers and notOffered", name, f.Name)
			}
			if _, kept := c.GetFlagCompletionFunc(f.Name); kept {
				t.Errorf("%q: --%s leaks in a node: use completeFlag", name, f.Name)
			}
		})
		for _, sub := range c.Commands() {
			visit(sub, left)
		}
	}
	visit(NewRoot(newInvocation(nil, console.Call{}, &console.Output{})), false)
	if found != len(offers) {
		t.Errorf("%d of %d offers are commands", found, len(offers))
	}
	for name, c := range offered() {
		if slices.ContainsFunc(c.Args, func(f console.Field) bool { return f.Name == "DIR" }) {
			t.Errorf("%q takes a directory", name)
		}
		if c.TakesFiles() && c.Role != access.Admin {
			t.Errorf("%q takes files of a %s", name, c.Role)
		}
	}
}

// An administrator key can read all secrets. So can the owner of a site job's private key.
func TestOnlyTheRoleThatCreatesAdministratorKeysChoosesWhoDecryptsBackups(t *testing.T) {
	all := offered()
	for name, c := range all {
		chooses := slices.ContainsFunc(c.Flags, func(f console.Field) bool {
			return slices.Contains([]string{"public-key", "key-file", "endpoint", "admin"}, f.Name)
		})
		if (chooses || strings.HasPrefix(name, "config ") || name == "node token") && c.Role != access.Admin {
			t.Errorf("%q gives a %s access to secrets", name, c.Role)
		}
	}
}

func TestConsoleCommandsLeaveFilesAlone(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct {
		call console.Call
		want string
	}{
		{console.Call{Name: "man", Args: []string{dir}}, "command man is not available in the console"},
		{console.Call{Name: "key create", Args: []string{"k"}, Flags: map[string][]string{"output": {dir + "/k"}}}, "flag --output is not available in the console"},
		{console.Call{Name: "key create", Args: []string{"--output=" + dir + "/k"}}, "begins with a dash"},
		{console.Call{Name: "quota get", Args: []string{dir}}, "write it as VOLUME:/path"},
		{console.Call{Name: "quota get", Args: []string{dir + "/missing"}}, "write it as VOLUME:/path"},
		{console.Call{Name: "why", Args: []string{dir}}, "specify the type"},
		{console.Call{Name: "why", Args: []string{"image", "main:/private"}}, "does not show information about files"},
		{console.Call{Name: "image own", Args: []string{"main:/private", "n1"}}, "does not show information about files"},
		{console.Call{Name: "image info", Args: []string{"main:/private"}}, "does not show information about files"},
	} {
		if err := NewCommands(nil, NewRoot).Run(t.Context(), c.call, &console.Output{}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v, want %q", c.call, err, c.want)
		}
	}
}

func TestConsoleReadsOnlyWhatCameWithTheForm(t *testing.T) {
	const secret = "twelve-letters"
	own := filepath.Join(t.TempDir(), "own.conf")
	if err := os.WriteFile(own, []byte("of-the-node yes\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	refused := func(call console.Call, want string) {
		t.Helper()
		err := NewCommands(nil, NewRoot).Run(t.Context(), call, &console.Output{})
		if said := fmt.Sprint(err); !strings.Contains(said, want) || strings.Contains(said, "of-the-node") || strings.Contains(said, secret) {
			t.Errorf("%s %q: %v, want %q", call.Name, call.Files, err, want)
		}
	}
	for name, c := range offered() {
		if len(c.Args) > 0 && c.Args[0].File {
			refused(console.Call{Name: name, Args: []string{own}}, "was not uploaded")
		}
	}
	refused(console.Call{Name: "alert add webhook", Args: []string{"https://127.0.0.1/"}, Flags: map[string][]string{"ca-file": {own}}}, "was not uploaded")
	for _, name := range []string{"target apply", "target import"} {
		for text, want := range map[string]string{
			"include " + own:         "in a terminal",
			"IncludeOptional " + own: "in a terminal",
			"<target iqn.2026-01.test:a>\nbacking-store " + own + "\n</target>":        "in a terminal",
			"<target iqn.2026-01.test:a>\nincominguser bob\n" + secret + "\n</target>": "t.conf:3: option ***",
			"<target iqn.2026-01.test:a> incominguser bob " + secret + "\n</target>":   "incominguser bob ***",
		} {
			refused(console.Call{Name: name, Args: []string{"t.conf"}, Files: map[string][]byte{"t.conf": []byte(text)}}, want)
		}
	}
}

// offlineNode is a node without connections.
type offlineNode struct{}

func (offlineNode) RecordCommand(_, _, _ string, _ error) {}

func (offlineNode) ClientConfig(string) client.Config { return client.Config{} }

func (offlineNode) PageConn(conf client.Config, status *report.Status) *admin.Conn {
	return plumbing.PageConn(conf, nil, nil, status)
}

// madeUp is a cluster of documents alone, in which all names end alike.
type madeUp struct {
	Commands
	adminconn.Route // nil: the pages use only Call, Do and Ask
	status          []byte
	word            string
}

func makeUp(nodes, disks int, word string) *madeUp {
	st := &report.Status{
		Health: "at risk", Total: 1 << 50, Free: 1 << 49, Problems: []report.Problem{{Severity: "at risk", Kind: wire.ProblemNodeDown, Subject: word, What: word, Next: word}},
		Masters: []report.MasterStatus{{Name: "n0" + word, Addr: word + ":1", Alive: true, Leader: true}},
		Pools:   []report.PoolStatus{{Name: word, Repair: report.Repair{Groups: 1, Left: 1 << 30, Time: 60}}},
		Volumes: []report.VolumeStatus{{Name: word, Pool: word}}, Sessions: []report.SessionState{{Name: word}},
		Tiers:   []report.TierStatus{{Pool: word, State: admin.TierOn, Code: "2+1", Labels: []string{word}, AfterSeconds: 60, SavedBytes: 1 << 30, Paused: word}},
		Upgrade: &report.UpgradeStatus{Finished: true, Releases: map[string]string{"n0" + word: word}},
	}
	for i := range nodes {
		st.Nodes = append(st.Nodes, report.NodeStatus{Name: fmt.Sprint("n", i, word), Addr: word, Rack: word, Alive: true, State: "up"})
	}
	for i := range disks {
		st.Disks = append(st.Disks, report.DiskStatus{
			ID: uint32(i + 1), Node: st.Nodes[i%nodes].Name, Path: "/srv/" + word, Labels: []string{word}, State: "ok", Total: 1 << 40, Free: uint64(i) << 30,
		})
	}
	for i := range 4 * disks {
		g := report.GroupStatus{ID: uint32(i + 1), Pool: word, State: "ok"}
		for k := range 3 {
			d := st.Disks[(i+k)%disks]
			g.Members = append(g.Members, report.MemberStatus{Disk: d.ID, Node: d.Node, State: "in-sync", Alive: true, Why: word})
		}
		st.Groups = append(st.Groups, g)
	}
	b, _ := json.Marshal(st)
	return &madeUp{Commands: NewCommands(offlineNode{}, NewRoot), status: b, word: word}
}

func (m *madeUp) Ask(_ context.Context, _ string, _, reply wire.Message) (err error) {
	if r, ok := reply.(*wire.ActivityReply); ok {
		r.JSON, err = json.Marshal(map[string]any{"clients": []activity.Client{{Name: m.word, Uses: m.word}}, "disks": slices.Repeat([]activity.Disk{{Path: m.word}}, 10)})
	}
	return err
}

func (m *madeUp) Call(_ context.Context, req, reply wire.Message) error {
	switch r := reply.(type) {
	case *wire.StatusReply:
		r.JSON = m.status
	case *wire.DocumentsPage:
		if req.(*wire.ListDocuments).Prefix == admin.GatewayDocuments {
			value, err := json.Marshal(admin.Gateway{Name: m.word})
			r.Documents = []wire.Document{{Name: admin.GatewayDocuments + m.word, Version: 1, Value: value}}
			return err
		}
	case *wire.EventsPage:
		e := wire.Event{Number: 1}
		for _, s := range e.Texts() {
			*s = m.word
		}
		r.Events = []wire.Event{e}
	}
	return nil
}

func (m *madeUp) Do(ctx context.Context, req, reply wire.Message) error {
	return m.Call(ctx, req, reply)
}

// Run runs the commands that need only the status, and prints the word for others.
func (m *madeUp) Run(ctx context.Context, call console.Call, out *console.Output) error {
	if noun, _, _ := strings.Cut(call.Name, " "); call.Status != nil && call.Name != "pool directories" && slices.Contains([]string{"node", "disk", "pool", "volume", "repair", "tier"}, noun) {
		return m.Commands.Run(ctx, call, out)
	}
	if call.Each != nil {
		call.Each(console.File{Path: "/" + strings.ReplaceAll(m.word, "/", ""), Dir: true, Mode: m.word, Owner: m.word})
	}
	columns := strings.Fields("name state image target gateway path snapshot account lun directory to address session id receiver silenced user pool limit")
	row := slices.Repeat([]any{m.word}, len(columns))
	copy(row, []any{table.Ref(table.Schedule, m.word), table.StateOf(m.word), table.Ref(table.Image, m.word), table.Ref(table.Target, m.word), table.Ref(table.Gateway, m.word)})
	row[len(row)-1] = table.Limit(1, 2, m.word)
	t := table.New(columns...)
	t.Add(row...)
	out.Table(t)
	_, err := fmt.Fprintln(out, m.word)
	return err
}

// Offers returns the choices that need only the status. The others fail at once, instead of waiting for a master.
func (m *madeUp) Offers(ctx context.Context, call console.Call) map[string]console.Offer {
	return m.Commands.Offers(canceled(ctx), call)
}

// open signs in to a new console, and returns what fetches its pages.
func (m *madeUp) open(t testing.TB) func(path string) string { return m.openAs(t, access.Admin) }

func (m *madeUp) openAs(t testing.TB, role access.Role) func(path string) string {
	gate := access.NewGate(&documenttest.Memory{}, func(wire.KeyID) bool { return false })
	c := console.New(t.Context(), console.Config{
		Conn: (*admin.Conn)(adminconn.New(m, adminconn.Options{})), Record: func(string, wire.Event) {},
		Commands: m, Gate: gate, Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
	})
	link, _ := gate.Link(m.word, role, 0)
	in, r := httptest.NewRecorder(), httptest.NewRequest("POST", "https://n1/sign-in", strings.NewReader("link="+link))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	c.ServeHTTP(in, r)
	return func(path string) string {
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "https://n1"+path, nil)
		r.AddCookie(in.Result().Cookies()[0])
		if c.ServeHTTP(w, r); w.Code != http.StatusOK || strings.Contains(w.Body.String(), "internal error in Ashlar") {
			t.Fatalf("%s: %d %s", path, w.Code, w.Body)
		}
		return w.Body.String()
	}
}

func TestConsoleKeepsTextTextOnEveryPage(t *testing.T) {
	get := makeUp(3, 3, `x"y'z</textarea></title><u>`+"\x1b[2J\u202e\xff").open(t)
	links, raw := regexp.MustCompile(`<a [^>]*href="((/[^"?]*)[^"]*)"`), regexp.MustCompile(`x"y|y'z|z</textarea></title>|<u>|[\x1b\x{202e}]`)
	seen := map[string]bool{}
	for next := []string{"/"}; len(next) > 0; next = next[1:] {
		page := get(next[0])
		if at := raw.FindStringIndex(page); at != nil {
			t.Errorf("%s has %s", next[0], page[max(0, at[0]-80):at[1]])
		}
		if !strings.Contains(page, "&lt;u&gt;") || strings.Contains(page, "ZgotmplZ") {
			t.Errorf("%s has lost text", next[0])
		}
		for _, l := range links.FindAllStringSubmatch(page, -1) {
			if kind := fmt.Sprint(l[2], strings.Contains(l[1], "arg1"), strings.Contains(l[1], "path="), strings.Contains(l[1], "in=trash")); !seen[kind] {
				seen[kind], next = true, append(next, html.UnescapeString(l[1]))
			}
		}
	}
	if len(seen) < len(offers)+25 {
		t.Errorf("links lead to only %d pages", len(seen))
	}
}

func TestConsoleOffersWhatCanBeDoneAboutIt(t *testing.T) {
	m := makeUp(3, 3, "a")
	m.status = bytes.Replace(m.status, []byte(`"next":"a"`), []byte(`"next":"see /srv/ashlar on it; then: ashlar disk remove 2; or: ashlar pool set a --replicas N"`), 1)
	get := m.open(t)
	for _, x := range []struct{ path, has, lacks string }{
		{"/", `href="/run/disk/remove?arg1=2&amp;back=%2F"><code>ashlar disk remove 2</code></a>; or: <code>ashlar pool set`, "<code>ashlar on"},
		{"/pools", `href="/run/pool/assign?arg1=a&amp;arg2=a&amp;`, "/run/pool/assign?arg1=&amp;"},
		{"/pools", ">Pause<", ">Resume<"},
		{"/pools", `href="/run/tier/flush?arg1=a&amp;`, "No pool has a cold tier"},
		{"/", "cold tiers save 1 GiB", "cold tiers save 0"},
		{"/node?name=n1a", ">Drain<", ">Undrain<"},
		{"/gateway?name=a", ">Drain<", ">Undrain<"},
		{"/disk?name=1", ">Drain<", ">Accept<"},
		{"/charts", `aria-current="true">10m<`, `aria-current="true">1h<`},
		{"/charts?span=1h", `aria-current="true">1h<`, `aria-current="true">10m<`},
	} {
		if page := get(x.path); !strings.Contains(page, x.has) || strings.Contains(page, x.lacks) {
			t.Errorf("%s should have %s and not %s:\n%s", x.path, x.has, x.lacks, page)
		}
	}
}

// BenchmarkConsole makes pages of 100 nodes, 1,000 disks and 4,000 groups, from the leader's JSON on.
func BenchmarkConsole(b *testing.B) {
	const bar = 300 * time.Millisecond
	m := makeUp(100, 1000, "a")
	for _, p := range []struct {
		name, path, each string
		want             int
	}{{"overview", "/", "<title>disk ", 1000}, {"nodes", "/nodes?all=1", "chunkserver", 100}, {"disks", "/disks?all=1", `"/disk?name=`, 1000}, {"groups", "/pools?all=1", `"/group?name=`, 2000}} {
		b.Run(p.name, func(b *testing.B) {
			for b.Loop() {
				if n := strings.Count(m.open(b)(p.path), p.each); n != p.want {
					b.Fatalf("%d are shown, want %d", n, p.want)
				}
			}
			if took := b.Elapsed() / time.Duration(b.N); took > bar {
				b.Errorf("%v, the bar is %v", took, bar)
			}
		})
	}
}
