package state

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// GatewayLocks starts the names of the locks gateway/NAME. A gateway serves iSCSI only while it holds its lock.
const GatewayLocks = "gateway/"

// gatewayPorts is the document that maps every gateway that has ever existed to its relative target
// port.
const gatewayPorts = "gateway-ports"

// GatewayPort returns the unique and permanent relative target port of a gateway. It assigns one on
// the first call.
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

// ListTargetSessions lists the iSCSI sessions of the gateway to which ask sends its requests.
func ListTargetSessions(ask func(m, reply wire.Message) error) (out []report.TargetSession, err error) {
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

// SetGatewayLoad records the CPU load of a gateway over the last minute, in percent.
func SetGatewayLoad(ctx context.Context, docs ashlar.DocumentStore, gateway string, percent int) error {
	return Change(ctx, docs, loadPrefix+gateway, func(d *int) { *d = percent })
}

// GatewayLoads returns the recorded CPU loads by gateway. Gateways record them only while a DNS zone
// exists.
func GatewayLoads(ctx context.Context, docs ashlar.DocumentReader) (map[string]int, error) {
	list, _, err := docs.Documents(ctx, loadPrefix)
	out := map[string]int{}
	for _, d := range list {
		percent := 0
		if err := json.Unmarshal(d.Value, &percent); err != nil {
			return nil, ashlar.E("read", ashlar.Corrupt, "configuration record "+d.Name, err)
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
