package imagecmd

import (
	"strings"
	"testing"
)

// The default address lets every user of the machine in, which has to be said.
func TestServingToEverybodyIsSaid(t *testing.T) {
	for _, c := range []struct {
		o    nbdOptions
		want string
	}{
		{nbdOptions{listen: "127.0.0.1:10809"}, "every user of this machine, can read and write the images"},
		{nbdOptions{listen: "127.0.0.1:10809", readOnly: true}, "can read the images"},
		{nbdOptions{listen: ":10809", cert: "srv.pem"}, "--socket PATH"},
		{nbdOptions{listen: ":10809", cert: "srv.pem", clients: "ca.pem"}, ""},
		{nbdOptions{socket: "/run/web.sock"}, ""},
	} {
		if got := c.o.accessWarning(); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v: %q, want %q", c.o, got, c.want)
		}
	}
}
