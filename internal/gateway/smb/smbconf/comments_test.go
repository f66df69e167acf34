package smbconf

import (
	"slices"
	"strings"
	"testing"
)

func TestARefusalNamesTheTrailingCommentThatCausesIt(t *testing.T) {
	const share = "[a]\npath = /a\n"
	for line, caused := range map[string]bool{
		"read only = no ; staff":            true,
		"read only = no;staff":              true,
		"vfs objects = fruit ; for macs":    true,
		"server signing = auto # default":   true,
		"hide unwriteable files = no ; old": true,
		"vfs objects = worm ; archive":      false,
		"frobnicate = yes ; why not":        false,
	} {
		_, err := Read(strings.NewReader(share + line))
		if err == nil || strings.Contains(err.Error(), "ends in the comment") != caused || caused && strings.Count(err.Error(), "line 3:") != 1 {
			t.Errorf("%q: %v", line, err)
		}
	}
}

func TestAnImportedValueWithATrailingCommentIsNoted(t *testing.T) {
	f, err := Read(strings.NewReader("[a]\npath = /a ; old disk\ncomment = Room #1\nvalid users = alice;bob\ncreate mask = 0640 # strict"))
	if err != nil || !slices.Equal(f.Commented, []int{2, 5}) || !strings.Contains(f.Notes[0], `line 2: path ends in the comment "; old disk"`) {
		t.Errorf("%v, %+v", err, f)
	}
}
