package console

import (
	"net/url"
	"strings"
	"testing"
)

func TestAnEditFormNeedsTheFlagThatHasSelectedItsObject(t *testing.T) {
	c := &Command{Edits: true, Flags: []Field{{Name: "user", Selects: true}, {Name: "group", Selects: true}, {Name: "bytes"}}}
	for _, x := range []struct {
		opened, submitted url.Values
		refused           bool
	}{
		{url.Values{"--user": {"7"}}, url.Values{"--user": {" "}}, true},
		{url.Values{"--user": {"7"}}, url.Values{"--user": {"7"}}, false},
		{url.Values{"--user": {"7"}}, url.Values{"--group": {"7"}}, false},
		{url.Values{}, url.Values{}, false},
	} {
		x.submitted.Set(wasKey, url.Values{"bytes": {"1GiB"}, selectorKey: selectors(c, x.opened)}.Encode())
		err := checkSelected(c, x.submitted)
		if (err != nil) != x.refused || x.refused && !strings.Contains(err.Error(), "the field user cannot be empty") {
			t.Errorf("%q: %v", x.submitted, err)
		}
		if was := formerValues(c, x.submitted); len(was) != 1 {
			t.Errorf("%q has the former values %q", x.submitted, was)
		}
	}
}
