package exportfs

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
)

// exportsOf parses a file, and maps both / and /alias to the root of one volume.
func exportsOf(t *testing.T, text string) (entries []Entry, placed []admin.Export) {
	t.Helper()
	entries, _, err := Parse([]byte(text), nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		placed = append(placed, admin.Export{Volume: "v", Path: strings.TrimPrefix(e.Path, "/alias"), Rules: e.Rules})
	}
	return entries, placed
}

func TestAnOuterExportDoesNotOpenANestedOne(t *testing.T) {
	for _, c := range []struct{ file, existing, want string }{
		{"/a 10.0.0.0/8\n/a/b 192.0.2.5(rw)", "", "clients 10.0.0.0/8 of /a can also reach /a/b"},
		{"/a/b/c 10.0.0.0/24\n/ 10.0.0.7 10.0.0.0/16", "", "clients 10.0.0.0/16 of / can also reach /a/b/c"},
		{"/a *\n/a/b 0.0.0.0/0", "", "clients ALL of /a"},
		{"/a ::1(insecure)\n/a/b ::1", "", "::1 (from ports above 1023)"},
		{"/a ::1\n/alias/a/b ::2", "", "of /a can also reach /alias/a/b"},
		{"/a/b ::2", "/a ::1", "of the existing export v:/a can also reach /a/b"},
		{"/a ::1", "/a/b ::2", "can also reach the existing export v:/a/b"},
		{"/a ::1\n/alias/a ::2", "", "/a and /alias/a would both map to v:/a"},
		{"/a 10.0.0.7 10.1.0.0/16\n/a/b 10.0.0.0/8(rw)", "", "<nil>"},
		{"/a ::1\n/a/b *(sec=krb5p)\n/ab ::2", "/c ::1\n/c/d ::2", "<nil>"},
	} {
		entries, placed := exportsOf(t, c.file)
		_, existing := exportsOf(t, c.existing)
		if _, err := CheckOverlaps(entries, placed, existing, false); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%q: %v; want %s", c.file, err, c.want)
		}
	}
	entries, placed := exportsOf(t, "/a ::1\n/a/b ::2")
	if notes, err := CheckOverlaps(entries, placed, nil, true); err != nil || len(notes) != 1 {
		t.Errorf("with allowNested: %q, %v", notes, err)
	}
}

func TestARestrictionInAnOptionIsNotDropped(t *testing.T) {
	for _, options := range []string{"rw=10.0.0.1", "insecure=no", "no_root_squash=0", "sec=sys,sec=krb5,insecure"} {
		if _, _, err := Parse([]byte("/a *("+options+")"), nil); err == nil {
			t.Errorf("%s is accepted", options)
		}
	}
}
