package config

import (
	"cmp"
	"net"
)

// DefaultConsolePort is where a node serves its console and metrics.
const DefaultConsolePort = "9425"

// Console is how a node serves its console and metrics. Who may sign in is configured for the
// whole cluster: `ashlar console`.
type Console struct {
	Listen   string // host:port; "": nowhere
	ReadOnly bool   // nothing is changed through this node's console
	// Certificate and Key are PEM files; "": the node's own certificate is shown.
	Certificate, Key string
}

// consoleFile is Console as it stands in a file.
type consoleFile struct {
	Listen      string `toml:"listen"`
	ReadOnly    bool   `toml:"read_only"`
	Certificate string `toml:"certificate"`
	Key         string `toml:"key"`
}

func (f consoleFile) validate(c *Serve, src *source, a *all) {
	if f.Listen == "off" {
		return
	}
	c.Console = Console{Listen: cmp.Or(f.Listen, consoleBeside(c)), ReadOnly: f.ReadOnly}
	if _, err := checkAddr(c.Console.Listen, true); err != nil {
		a.addf(src.at("console.listen"), "console.listen", `use host:port, such as ":9425", or "off"`, "%v", err)
	}
	switch {
	case (f.Certificate == "") != (f.Key == ""):
		a.addf(src.at("console"), "console", "set both or neither (they can name the same file)", "only one of certificate and key is set")
	case f.Key != "":
		c.Console.Certificate, c.Console.Key = src.resolve(f.Certificate), src.resolve(f.Key)
	}
}

// consoleBeside is where the console is if nothing is said: where the node listens. A gateway
// that serves at every address has it at those too, and so at the floating ones.
func consoleBeside(c *Serve) string {
	host, _, _ := net.SplitHostPort(c.Listen) // was checked
	if c.Gateway != nil {
		if portal, _, _ := net.SplitHostPort(c.Gateway.Portals[0]); unspecified(portal) {
			host = portal
		}
	}
	return net.JoinHostPort(host, DefaultConsolePort)
}
