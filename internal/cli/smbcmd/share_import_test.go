package smbcmd

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/gateway/smb/smbconf"
)

func TestImportedSharesStayApart(t *testing.T) {
	const (
		staff = "[staff]\nvfs objects = glusterfs\npath = /\n"
		drop  = "[drop]\nvfs objects = glusterfs\npath = /\n"
		local = "[a]\npath = /a\n[b]\npath = /b\n"
	)
	for _, c := range [][3]string{
		{staff + drop, "/=main:/", "[staff] would expose the files of share [drop] at main:/"},
		{staff + local, "/=main:/", "[staff] would expose the files of share [a] at main:/a"},
		{local, "/a=main:/ /b=main:/b", "[a] would expose the files of share [b] at main:/b"},
		{local + "[homes]", "/=main:/ /home=main:/", "[homes] would expose the files of share [a] at main:/a"},
		{local + "[homes]", "/=main:/", "placed main:/a main:/b main:/home/%S"},
		{staff + drop, "staff:/=main:/", "with --map drop:/=VOLUME:/PATH"},
		{staff + drop, "staff:/=main:/staff /=main:/rest", "placed main:/staff main:/rest"},
		{staff + drop, "/=main:/ drop:/=other:/", "placed main:/ other:/"},
		{staff + "[sub]\ncopy = staff\nglusterfs:volume = staff\npath = /sub", "/=main:/", "placed main:/ main:/sub"},
		{local + "[all]\npath = /", "/=main:/old", "placed main:/old/a main:/old/b main:/old"},
	} {
		conf, err := smbconf.Read(strings.NewReader(c[0]))
		if err != nil {
			t.Fatal(err)
		}
		inv := command.NewInvocation(command.Stdio{Err: io.Discard})
		shares, _, err := placeShares(inv, conf.Entries, strings.Fields(c[1]))
		got := fmt.Sprint(err)
		if err == nil {
			got = "placed"
			for _, s := range shares {
				got += " " + s.Source()
			}
		}
		if !strings.Contains(got, c[2]) {
			t.Errorf("%q with %s: %s; want %s", c[0], c[1], got, c[2])
		}
	}
}
