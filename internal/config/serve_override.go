package config

import "strings"

// Override is a value given outside the file.
type Override struct {
	Key   string // as in the file: "listen", "timing.lease"
	Value string // lists are separated by commas
	Where string // "flag --listen"
}

// Settable lists the keys that flags and environment variables may override,
// with a line of help each.
var Settable = []struct{ Key, Help string }{
	{"cluster", "UUID of the cluster"},
	{"secret_file", "file that contains the cluster secret, with mode 0600"},
	{"name", "name of this node"},
	{"listen", "host:port on which the node listens for nodes and clients"},
	{"advertise", "host:port at which other machines reach this node"},
	{"data", "data directory, which holds the node's identity and metadata"},
	{"rack", "name of this node's rack, for pools with the failure domain rack"},
	{"roles", "roles of this node, separated by commas: master, chunkserver, gateway"},
	{"masters", "all masters, as name=host:port, separated by commas"},
	{"disk", "disk directories, separated by commas; replaces the disks in the configuration file"},
	{"console", "host:port of the web console and metrics, or off"},
	{"pprof", "host:port on which to serve Go profiling data"},
}

// EnvPrefix begins the environment variables that override settings:
// ASHLAR_LISTEN overrides listen.
const EnvPrefix = "ASHLAR_"

// FromEnv returns the overrides in an environment. ASHLAR_CLUSTER names a
// cluster for clients and is not one of them.
func FromEnv(lookup func(string) (string, bool)) []Override {
	var out []Override
	for _, s := range Settable {
		name := EnvPrefix + strings.ToUpper(s.Key)
		if s.Key == "cluster" {
			name = EnvPrefix + "CLUSTER_ID"
		}
		if v, ok := lookup(name); ok {
			out = append(out, Override{Key: s.Key, Value: v, Where: "environment " + name})
		}
	}
	return out
}

// set lays one override over the file.
func (f *serveFile) set(src *source, o Override) error {
	// An empty address means the default, which may be open to more networks than the address in the file.
	if o.Value == "" && (o.Key == "listen" && f.Listen != "" || o.Key == "console" && f.Console.Listen != "") {
		return &Error{Where: o.Where, Key: o.Key, What: "the value is empty (is a shell variable unset?)",
			Want: "give an address, or unset the variable to use the address in the file"}
	}
	switch o.Key {
	case "cluster":
		f.Cluster = o.Value
	case "secret_file":
		f.SecretFile = abs(o.Value)
	case "name":
		f.Name = o.Value
	case "listen":
		f.Listen = o.Value
	case "advertise":
		f.Advertise = o.Value
	case "data":
		f.Data = abs(o.Value)
	case "rack":
		f.Rack = o.Value
	case "roles":
		f.Roles = split(o.Value)
	case "masters":
		f.Masters = split(o.Value)
	case "console":
		f.Console.Listen, o.Key = o.Value, "console.listen"
	case "pprof":
		f.Pprof = o.Value
	case "disk":
		f.Disk = f.Disk[:0:0]
		for _, p := range split(o.Value) {
			f.Disk = append(f.Disk, struct {
				Path    string   `toml:"path"`
				Labels  []string `toml:"labels"`
				Reserve string   `toml:"reserve"`
				Catalog string   `toml:"catalog"`
			}{Path: abs(p)})
		}
	default:
		return &Error{Where: o.Where, Key: o.Key, What: "this setting cannot be overridden by a flag or an environment variable"}
	}
	for k := range src.places {
		if k == o.Key || strings.HasPrefix(k, o.Key+"[") {
			delete(src.places, k)
		}
	}
	src.places[o.Key] = o.Where
	return nil
}

func split(s string) []string {
	var out []string
	for _, p := range strings.Split(s, ",") {
		if p = strings.TrimSpace(p); p != "" {
			out = append(out, p)
		}
	}
	return out
}
