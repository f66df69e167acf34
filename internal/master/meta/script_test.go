package meta_test

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
)

// world adds the commands of the scripts to a state.
type world struct{ *namespacetest.World }

func newWorld(t testing.TB) *world { return &world{namespacetest.NewWorld(t)} }

func showError(err error) string {
	if n := meta.AsNeedLayerChange(err); n != nil {
		var b strings.Builder
		if n.Freeze {
			fmt.Fprintf(&b, "need freeze of layer %d at gen %d pending=%v", namespacetest.Short(n.Layer), n.Gen, n.Pending)
			for _, c := range n.Cuts {
				fmt.Fprintf(&b, "\n  group %d", c.Group)
				for _, h := range c.Heads {
					fmt.Fprintf(&b, " %d", namespacetest.Short(h))
				}
			}
			return b.String()
		}
		fmt.Fprintf(&b, "need cut of layer %d to %d at gen %d pending=%v", namespacetest.Short(n.Layer), n.Size, n.Gen, n.Pending)
		for _, c := range n.Cuts {
			fmt.Fprintf(&b, "\n  group %d: from %d, cut %v", c.Group, c.From, c.Cuts)
		}
		return b.String()
	}
	return "error: " + err.Error()
}

func TestScripts(t *testing.T) {
	scripts, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(scripts) == 0 {
		t.Fatal("no scripts", err)
	}
	for _, path := range scripts {
		t.Run(filepath.Base(path), func(t *testing.T) {
			w := newWorld(t)
			datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string { return w.run(t, d) })
			if p := namespacetest.CheckInvariants(&w.Mem); len(p) > 0 {
				t.Error(strings.Join(p, "\n"))
			}
		})
	}
}

func (w *world) run(t *testing.T, d *datadriven.TestData) string {
	a := args{t, d}
	if out, ok := w.control(a); ok {
		return out
	}
	body := w.body(a)
	if body == nil {
		d.Fatalf(t, "unknown command %s", d.Cmd)
	}
	reply, err := w.Do(body)
	out := ""
	if err != nil {
		out = showError(err)
	} else {
		out = namespacetest.Show(reply)
	}
	if a.flag("note") {
		out += "\nnote: " + w.Note
		for _, b := range w.Batch {
			if out += "\n  set "; b.Value == nil {
				out = strings.TrimSuffix(out, "set ") + "delete "
			}
			out += key.String(b.Key)
		}
	}
	return out + "\n"
}

// args reads the arguments of a command.
type args struct {
	t *testing.T
	d *datadriven.TestData
}

func (a args) flag(name string) bool { return a.d.HasArg(name) }

func (a args) str(name string) string {
	for _, c := range a.d.CmdArgs {
		if c.Key == name && len(c.Vals) == 1 {
			return c.Vals[0]
		}
	}
	return ""
}

func (a args) num(name string) uint64 {
	s := a.str(name)
	if s == "" {
		return 0
	}
	n, err := strconv.ParseUint(s, 0, 64)
	if err != nil {
		a.d.Fatalf(a.t, "%s: %v", name, err)
	}
	return n
}

func (a args) oct(name string) uint16 {
	n, _ := strconv.ParseUint(a.str(name), 8, 16)
	return uint16(n)
}
