package exportfs

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/textenc"
)

var confFiles = map[string]string{
	"[mountd]\n# debug=0\nmanage-gids=y\n":                  "on",
	"\ufeff[ Mountd ]\r\n Manage-Gids = \"Yes\" # many\r\n": "on",
	"[exportd]\nmanage-gids=1":                              "on",
	"[mountd]\n# manage-gids=y\n":                           "off",
	"[mountd]\nmanage-gids=y\nmanage-gids=n\n":              "off",
	"[mountd]\n[nfsd]\nmanage-gids=y\n":                     "off",
	"[mountd]\ninclude = /etc/more\n":                       "line 2: include is ignored",
	"[mountd]\nmanage-gids=$GIDS\n":                         "expected y or n",
	"[\x00m\x00":                                            "UTF-8",
	"\xff\xfe" + strings.Join(strings.Split("[mountd]\nmanage-gids=y", ""), "\x00") + "\x00": "on",
}

func TestManageGIDsIsReadFromNFSConf(t *testing.T) {
	for text, want := range confFiles {
		var c Conf
		notes, err := c.Read([]byte(text))
		got := map[bool]string{true: "on", false: "off"}[c.ManageGIDs]
		if err != nil {
			got = err.Error()
		} else if len(notes) > 0 {
			got = notes[0]
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func FuzzConf(f *testing.F) {
	for text := range confFiles {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var c Conf
		if _, err := c.Read(text); err == nil && c.ManageGIDs && !strings.Contains(strings.ToLower(string(textenc.Decode(text))), "manage-gids") {
			t.Errorf("%q turns manage-gids on", text)
		}
	})
}
