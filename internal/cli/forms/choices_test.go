package forms

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

func TestEverySourceOfChoicesBelongsToAField(t *testing.T) {
	fields := map[string]bool{}
	for name, c := range offered() {
		for _, f := range slices.Concat(c.Args, c.Flags) {
			fields[f.Name] = true
			for prefix := strings.Fields(name); len(prefix) > 0; prefix = prefix[:len(prefix)-1] {
				fields[strings.Join(prefix, " ")+" "+f.Name] = true
			}
		}
	}
	for _, sources := range []map[string]choiceSource{sourcesByName, sourcesByCommand} {
		for key := range sources {
			if !fields[key] {
				t.Errorf("no form has the field %q", key)
			}
		}
	}
}

func TestFormsOfferTheKnownValues(t *testing.T) {
	get := makeUp(3, 3, "a").open(t)
	for _, x := range []struct{ path, want string }{
		{"/run/node/drain?arg1=n1a", `<option value="n1a" selected>n1a</option>`},
		{"/run/disk/drain", `<option value="2">2 (/srv/a on n1a, ok)</option>`},
		{"/run/disk/drain?arg1=99", `<option value="99" selected>`},
		{"/run/node/remove", `name="--role" value="chunkserver"`},
		{"/run/volume/create", `<input id="arg1"`},
		{"/run/volume/create", `<select id="--pool"`},
		{"/run/pool/create", `<option value="rack">`},
		{"/run/pool/create?--labels=a&--labels=new", `value="a" checked`},
		{"/run/pool/create?--labels=a&--labels=new", `>new</textarea>`},
		{"/run/pool/create?--labels=a&--labels=new", `--labels a --labels new`},
		{"/run/export/add", `<datalist id="arg1-known"><option value="a:/">`},
		{"/run/image/snapshot/create", `name="--name" aria-describedby="--name-help" required`},
		{"/run/image/snapshot/create?arg1=a&arg1=b&--name=c", `ashlar image snapshot create a b --name c`},
		{"/run/image/resize", `<input id="arg1"`}, // the images are unknown
	} {
		if page := get(x.path); !strings.Contains(page, x.want) {
			t.Errorf("%s lacks %s:\n%s", x.path, x.want, page)
		}
	}
}

// withNodeDown returns a cluster whose node n1a has been down for some seconds.
func withNodeDown(t *testing.T, seconds float64) *madeUp {
	m, st := makeUp(3, 3, "a"), &report.Status{}
	if err := json.Unmarshal(m.status, st); err != nil {
		t.Fatal(err)
	}
	st.Pools[0].Repair.After, st.Disks[1].Groups = 600, 1
	st.Nodes[1].Alive, st.Nodes[1].State, st.Nodes[1].Silent = false, "down", seconds
	st.Problems = []report.Problem{{Severity: "at risk", Kind: wire.ProblemGroupsOneCopy}, {Severity: "warning", Kind: wire.ProblemNodeDown, Node: "n1a", Next: "start it"}}
	m.status, _ = json.Marshal(st)
	return m
}

func TestConsoleOffersToRemoveANodeOnlyAfterALongOutage(t *testing.T) {
	for seconds, want := range map[float64]bool{8: false, 601: true} {
		get := withNodeDown(t, seconds).open(t)
		for _, path := range []string{"/", "/node?name=n1a"} {
			if got := strings.Contains(get(path), "/run/node/remove"); got != want {
				t.Errorf("after %v s, %s offers the removal: %v", seconds, path, got)
			}
		}
	}
}

func TestConsoleListsACauseBeforeItsConsequence(t *testing.T) {
	page := []byte(withNodeDown(t, 8).open(t)("/"))
	if cause := bytes.Index(page, []byte(wire.ProblemNodeDown)); cause < 0 || cause > bytes.Index(page, []byte(wire.ProblemGroupsOneCopy)) {
		t.Errorf("the order is wrong:\n%s", page)
	}
}

func TestTheButtonsOfTheTrashNameTheirRow(t *testing.T) {
	page := makeUp(3, 3, "a").open(t)("/trash")
	buttons := regexp.MustCompile(`href="/run/trash/[^"]*(arg1|--image|--volume)=[^"]*"`).FindAllString(page, -1)
	if len(buttons) != 4 || !strings.Contains(page, `href="/task/restore?path=a&amp;trash=a&amp;`) || slices.ContainsFunc(buttons, func(b string) bool { return !strings.Contains(b, "--id=a") }) {
		t.Errorf("the buttons are %q", buttons)
	}
	if !strings.Contains(page, "ashlar trash list --images<") {
		t.Errorf("the page lacks a valid command for the images:\n%s", page)
	}
}

func TestTheTargetsPageListsKubernetesVolumesAndConfirmsARemoval(t *testing.T) {
	get := makeUp(3, 3, "a").open(t)
	page := get("/targets")
	button := regexp.MustCompile(`/run/target/published/remove\?[^"]*arg1=a\b`).FindString(page)
	if button == "" || !strings.Contains(page, "ashlar target published list<") {
		t.Fatal("the page lacks the published images or their button")
	}
	if form := get(button); !strings.Contains(form, "cannot be undone") {
		t.Errorf("the form asks for no confirmation:\n%s", form)
	}
}
