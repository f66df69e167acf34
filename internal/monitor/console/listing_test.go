package console

import (
	"fmt"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
)

func TestTheTrashIsShownAsFoldersWithSizes(t *testing.T) {
	l := newListing("/d", "", true)
	for _, f := range []File{ // newest first
		{Path: "/d/a/of-the-live-folder", Size: 1}, {Path: "/d/a", Dir: true, ID: 8}, {Path: "/d/a/x/y", Size: 20}, {Path: "/d/a/z", Size: 20},
		{Path: "/d/a", Dir: true, ID: 5}, {Path: "/d/a/z", Size: 300}, {Path: "/d//key", Size: 4, ID: 3}, {Path: "/d", Dir: true}, {Path: "/d/b", Size: 5, ID: 1},
	} {
		l.add(f)
	}
	var got []string
	for _, r := range l.sorted("") {
		got = append(got, fmt.Sprint(r.name, " ", r.ID, r.Size, r.implied))
	}
	if want := []string{"a 8 40 false", "a 5 300 false", "a 0 1 true", "/key 3 4 false", "b 1 5 false"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestALargeDirectoryIsShownInPages(t *testing.T) {
	for query, want := range map[string][2]string{
		"":                 {"f1", "1 to 100 of 99901"},
		"page=2":           {"f101", "101 to 200 of 99901"},
		"page=99999999":    {"f99901", "99901 to 99901 of 99901"},
		"sort=-size":       {"f99901", "1 to 100 of 99901"},
		"q=F99899&page=-1": {"f99899", ""},
	} {
		r, b := httptest.NewRequest("GET", "/files?"+query, nil), &fileBrowser{}
		list := newListing("/", r.URL.Query().Get("q"), false)
		for i := range uint64(99_901) {
			list.add(File{Path: fmt.Sprint("/f", i+1), Size: i})
		}
		v := &pageView{Console: &Console{conf: Config{ReadOnly: true}}, r: r, query: r.URL.Query(), who: access.Login{Role: access.Admin}}
		v.showRows(b, location{volume: "main", dir: "/"}, list)
		if rows := b.Parts[0].Table.Rows; len(rows) > rowsFirst || [2]string{rows[0].Cells[0].Text, b.Count} != want {
			t.Errorf("%q: %d rows from %s on, %q", query, len(rows), rows[0].Cells[0].Text, b.Count)
		}
	}
}

func TestABackupKeyBelongsToOneLoginAndExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var keys backupKeys
		keys.set("alice", []byte("key"))
		for range 2 {
			<-time.After(keyKept - time.Second)
			if string(keys.get("alice")) != "key" || keys.get("bob") != nil {
				t.Fatal("the key is not kept for exactly its login")
			}
		}
		<-time.After(keyKept + time.Second)
		if keys.get("alice") != nil {
			t.Error("the key has not expired")
		}
	})
}
