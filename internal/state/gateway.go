package state

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const gatewayPorts = "gateway-ports"

// GatewayPort returns the relative target port of a gateway, which no other has
// and which it keeps.
func GatewayPort(ctx context.Context, docs ashlar.DocumentStore, name string) (port uint16, err error) {
	err = Change(ctx, docs, gatewayPorts, func(ports *map[string]uint16) {
		if port = (*ports)[name]; port != 0 {
			return
		}
		if *ports == nil {
			*ports = map[string]uint16{}
		}
		for port = 1; taken(*ports, port); port++ {
		}
		(*ports)[name] = port
	})
	return port, err
}

func taken(ports map[string]uint16, port uint16) bool {
	for _, p := range ports {
		if p == port {
			return true
		}
	}
	return false
}

// ListTargetSessions lists who is logged in to targets at the gateway that ask asks. It
// is for Ashlar's own programs.
func ListTargetSessions(ask func(m, reply wire.Message) error) (out []ashlar.TargetSession, err error) {
	for m := (&wire.ListTargetSessions{}); ; {
		var r wire.TargetSessions
		if err := ask(m, &r); err != nil {
			return out, err
		}
		if out = append(out, r.Sessions...); !r.More || len(r.Sessions) == 0 {
			return out, nil
		}
		m.After = r.Sessions[len(r.Sessions)-1].ID
	}
}

// SetGatewayLoad says how busy the processors of a gateway are, in percent.
func SetGatewayLoad(ctx context.Context, docs ashlar.DocumentStore, gateway string, percent int) error {
	return Change(ctx, docs, loadPrefix+gateway, func(d *int) { *d = percent })
}

// GatewayLoads returns what SetGatewayLoad was told last, by gateway. They say it while there are zones.
func GatewayLoads(ctx context.Context, docs ashlar.DocumentReader) (map[string]int, error) {
	list, _, err := docs.Documents(ctx, loadPrefix)
	out := map[string]int{}
	for _, d := range list {
		percent := 0
		if err := json.Unmarshal(d.Value, &percent); err != nil {
			return nil, ashlar.E("read", ashlar.Corrupt, "document "+d.Name, err)
		}
		out[strings.TrimPrefix(d.Name, loadPrefix)] = percent
	}
	return out, err
}

// loadPrefix starts the names of the documents load/GATEWAY, which hold a gateway's CPU load.
const loadPrefix = "load/"

// ExportSessions starts the names of the sessions in which gateways serve NFS. The name of the
// gateway follows.
const ExportSessions = "nfs "
