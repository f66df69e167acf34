package config

import "testing"

func TestTheConsoleIsWhereTheNodeServes(t *testing.T) {
	for _, x := range []struct {
		file   consoleFile
		portal string
		want   string
		wrong  bool
	}{
		{want: "10.0.0.1:9425"},
		{portal: "10.1.0.1:3260", want: "10.0.0.1:9425"},
		{portal: DefaultPortal, want: ":9425"},
		{file: consoleFile{Listen: "[::1]:8443"}, portal: DefaultPortal, want: "[::1]:8443"},
		{file: consoleFile{Listen: "off"}},
		{file: consoleFile{Listen: "9425"}, wrong: true},
		{file: consoleFile{Certificate: "c.pem"}, wrong: true},
	} {
		c := &Serve{Listen: "10.0.0.1:9500"}
		if x.portal != "" {
			c.Gateway = &Gateway{Portals: []string{x.portal}}
		}
		var a all
		if x.file.validate(c, &source{}, &a); (a.err() != nil) != x.wrong || !x.wrong && c.Console.Listen != x.want {
			t.Errorf("%+v: %q, %v", x, c.Console.Listen, a.err())
		}
	}
}
