package scsi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

// TestModePages runs testdata/mode: a CDB of MODE SENSE or MODE SELECT with its
// parameter list, as the words of the standard are written, in hexadecimal.
//
//	sense CDB               prints the header, the block descriptor, and each page
//	select CDB              with the list as input: how it ends
//	tur | write | reset     what the others see
func TestModePages(t *testing.T) {
	datadriven.Walk(t, "testdata/mode", func(t *testing.T, path string) {
		f := setup(t, Config{Pages: []ModePage{{0x1c, 0, []byte{0, 6, 0, 0, 0, 0, 0, 0, 0, 1}}, {0x02, 0, make([]byte, 14)}}}, 512)
		n, other := f.nexus("a", 1), f.nexus("b", 1)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			var cdb string
			for _, a := range d.CmdArgs {
				cdb += a.Key
			}
			switch d.Cmd {
			case "sense":
				r := do(n, cdb)
				if r.Status != Good {
					return r.String() + "\n"
				}
				return modeText(r.In, cdb[0] == '5')
			case "select":
				return do(n, cdb, unhex(strings.ReplaceAll(d.Input, "\n", ""))...).String() + "\n"
			case "tur":
				return fmt.Sprintf("a: %s\nb: %s\n", f.ready(n), f.ready(other))
			case "write":
				r := do(n, cdb10(0x2a, 0, 0, 1), make([]byte, 512)...)
				return fmt.Sprintf("%v, sense data %x\n", r, r.Sense)
			case "reset":
				return fmt.Sprintln("response", n.Manage(t.Context(), LogicalUnitReset, lun1, 0))
			}
			return "?\n"
		})
	})
}

// modeText is the data of MODE SENSE in lines.
func modeText(b []byte, long bool) string {
	head := 4
	if long {
		head = 8
	}
	var out strings.Builder
	fmt.Fprintf(&out, "header % x\n", b[:head])
	if n := int(b[head-1]); n > 0 {
		fmt.Fprintf(&out, "blocks % x\n", b[head:head+n])
		head += n
	}
	for b = b[head:]; len(b) > 0; {
		n := 2 + int(b[1])
		if b[0]&0x40 != 0 {
			n = 4 + int(b[2])<<8 + int(b[3])
		}
		fmt.Fprintf(&out, "page % x\n", b[:n])
		b = b[n:]
	}
	return out.String()
}
