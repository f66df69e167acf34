package exportfs

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/textenc"
)

// Conf holds the settings of nfs.conf(5) that apply to exports.
type Conf struct {
	ManageGIDs bool
}

// Read applies one file. As in nfs-utils, a later setting overrides an earlier one. The notes name the lines that
// were not followed.
func (c *Conf) Read(text []byte) (notes []string, err error) {
	fail := func(kind ashlar.Kind, subject string, err error) ([]string, error) {
		return nil, ashlar.E("nfs.conf", kind, subject, err)
	}
	if len(text) > FileMax {
		return fail(ashlar.TooBig, "", fmt.Errorf("the file is larger than the limit of %d bytes", FileMax))
	}
	if text = textenc.Decode(text); bytes.IndexByte(text, 0) >= 0 {
		return fail(ashlar.Invalid, "", errors.New("the file is binary: save it as UTF-8 text"))
	}
	section := ""
	for i, line := range strings.Split(string(text), "\n") {
		if comment := strings.IndexAny(line, "#;"); comment >= 0 {
			line = line[:comment]
		}
		line = strings.TrimSpace(line)
		name, value, _ := strings.Cut(line, "=")
		name, value = strings.ToLower(strings.TrimSpace(name)), strings.Trim(value, " \t\"'")
		switch {
		case strings.HasPrefix(line, "["):
			section = strings.Trim(name, "[] \t")
		case name == "include":
			notes = append(notes, fmt.Sprintf("line %d: include is ignored: give %s with another --nfs-conf", i+1, ashlar.Printable(value)))
		case name == "manage-gids" && value != "" && (section == "mountd" || section == "exportd"):
			switch strings.ToLower(value) {
			case "1", "t", "true", "y", "yes", "on":
				c.ManageGIDs = true
			case "0", "f", "false", "n", "no", "off":
				c.ManageGIDs = false
			default:
				return fail(ashlar.Invalid, fmt.Sprint("line ", i+1), fmt.Errorf("manage-gids is %q: expected y or n", value))
			}
		}
	}
	return notes, nil
}
