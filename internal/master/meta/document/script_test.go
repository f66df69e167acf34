package document

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// TestScripts runs testdata. Commands:
//
//	put             lines of "name version value", or "name version" to delete
//	list prefix=p after=name
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		var mem metatest.Mem
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			body := parse(t, d)
			reply, note, handled, err := Evaluate(&mem, body, wire.LatestCapability)
			if !handled {
				t.Fatalf("%T is not handled", body)
			}
			if err != nil {
				if len(mem.Batch()) > 0 {
					t.Errorf("a refused operation wrote: %v", err)
				}
				return "error: " + err.Error() + "\n"
			}
			mem.Commit()
			return show(reply, note)
		})
	})
}

func parse(t *testing.T, d *datadriven.TestData) wire.Message {
	if d.Cmd == "list" {
		m := &wire.ListDocuments{}
		d.MaybeScanArgs(t, "prefix", &m.Prefix)
		d.MaybeScanArgs(t, "after", &m.After)
		return m
	}
	m := &wire.PutDocuments{}
	for line := range strings.Lines(d.Input) {
		f := strings.Fields(line)
		v, err := strconv.ParseUint(f[1], 10, 64)
		if err != nil {
			d.Fatalf(t, "%v", err)
		}
		doc := wire.Document{Name: strings.Trim(f[0], `"`), Version: v, Delete: len(f) == 2}
		if len(f) > 2 {
			doc.Value = []byte(f[2])
		}
		m.Documents = append(m.Documents, doc)
	}
	return m
}

func show(reply wire.Message, note string) string {
	var b strings.Builder
	switch r := reply.(type) {
	case *wire.DocumentsReply:
		fmt.Fprintf(&b, "revision %d", r.Revision)
	case *wire.DocumentsPage:
		for _, d := range r.Documents {
			fmt.Fprintf(&b, "%s %d %s\n", d.Name, d.Version, d.Value)
		}
		fmt.Fprintf(&b, "revision %d", r.Revision)
	}
	if note != "" {
		b.WriteString("\nnote: " + note)
	}
	return b.String() + "\n"
}

func TestAListIsCutIntoPages(t *testing.T) {
	var mem metatest.Mem
	const n = 80
	for i := range n {
		m := &wire.PutDocuments{Documents: []wire.Document{{Name: fmt.Sprintf("big/%03d", i), Value: make([]byte, wire.DocumentMax)}}}
		if _, _, _, err := Evaluate(&mem, m, wire.LatestCapability); err != nil {
			t.Fatal(err)
		}
	}
	mem.Commit()
	var got []string
	pages := 0
	for m := (&wire.ListDocuments{Prefix: "big/"}); ; pages++ {
		reply, _, _, err := Evaluate(&mem, m, wire.LatestCapability)
		if err != nil {
			t.Fatal(err)
		}
		r := reply.(*wire.DocumentsPage)
		if b, err := wire.Encode(nil, r); err != nil || len(b) > wire.BodyMax {
			t.Fatalf("a page of %d bytes: %v", len(b), err)
		}
		for _, d := range r.Documents {
			got = append(got, d.Name)
		}
		if !r.More {
			break
		}
		m.After = got[len(got)-1]
	}
	if len(got) != n || got[0] != "big/000" || got[n-1] != "big/079" || pages == 0 {
		t.Errorf("%d documents in %d pages: %v", len(got), pages+1, got)
	}
}

func TestACommitHasALimitedSize(t *testing.T) {
	var mem metatest.Mem
	m := &wire.PutDocuments{}
	for i := range wire.DocumentsBytesMax/wire.DocumentMax + 1 {
		m.Documents = append(m.Documents, wire.Document{Name: fmt.Sprint(i), Value: make([]byte, wire.DocumentMax)})
	}
	if _, _, _, err := Evaluate(&mem, m, wire.LatestCapability); ashlar.KindOf(err) != ashlar.TooBig || len(mem.Batch()) > 0 {
		t.Errorf("too much in one commit: %v", err)
	}
}

func TestThereIsALimitOnDocuments(t *testing.T) {
	var mem metatest.Mem
	key.Store(&mem, key.Documents(), &all{Revision: 5, Count: CountMax})
	mem.Commit()
	m := &wire.PutDocuments{Documents: []wire.Document{{Name: "one too many"}}}
	if _, _, _, err := Evaluate(&mem, m, wire.LatestCapability); ashlar.KindOf(err) != ashlar.NoSpace || len(mem.Batch()) > 0 {
		t.Errorf("above the limit: %v", err)
	}
}

func TestARecordOfVersion1HasNoWriter(t *testing.T) {
	stored := key.Encode(&key.DocumentRecord{Version: 3, Value: []byte("v"), Writer: wire.BaseCapability})
	stored[0], stored = 1, stored[:len(stored)-1]
	var r key.DocumentRecord
	if err := key.Decode(stored, &r); err != nil || r.Version != 3 || string(r.Value) != "v" || r.Writer != 0 {
		t.Errorf("got %+v, %v", r, err)
	}
}

// FuzzRecords feeds arbitrary values to every record of the package: one that
// is accepted encodes to what was read, unless it has an older version.
func FuzzRecords(f *testing.F) {
	f.Add(uint8(0), key.Encode(&key.DocumentRecord{Version: 3, Value: []byte("v")}))
	f.Add(uint8(1), key.Encode(&all{Revision: 3, Count: 1}))
	f.Fuzz(func(t *testing.T, n uint8, b []byte) {
		r := []key.Record{&key.DocumentRecord{}, &all{}}[n%2]
		if key.Decode(b, r) != nil {
			return
		}
		if got := key.Encode(r); got[0] == b[0] && !bytes.Equal(got, b) {
			t.Errorf("%T: read %x, wrote %x", r, b, got)
		}
	})
}
