package admin

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
)

// ZoneDocuments is the name prefix of the documents zone/NAME. Each of them holds a [Zone].
const ZoneDocuments = "zone/"

// Limits of zones.
const (
	ZonesMax       = 256   // zones in a cluster
	ZoneServersMax = 8     // entries of Zone.Servers
	ZoneTTLMax     = 86400 // highest Zone.TTL
)

// Zone is a DNS name that is delegated to the gateways. The gateways resolve the name to one of the
// floating addresses, which distributes the clients among them.
type Zone struct {
	// Name is in lower case and has no trailing dot.
	Name string `json:"name"`
	// Servers lists the floating addresses on which the gateways answer queries.
	Servers []netip.Addr `json:"servers"`
	// Pool restricts the answers to the addresses with this Address.Pool. Empty allows all.
	Pool string `json:"pool"`
	// Policy selects one of these addresses for each reply.
	Policy ZonePolicy `json:"policy"`
	// TTL is the time for which an answer may be cached, in seconds.
	TTL uint32 `json:"ttl"`
}

// ZonePolicy chooses the address in an answer.
type ZonePolicy string

// The values of ZonePolicy.
const (
	ZoneConnections ZonePolicy = "connections" // the gateway with the fewest connections, weighted by CPU load
	ZoneRoundRobin  ZonePolicy = "round-robin" // each address in turn
)

// ReadZones lists the zones by name. It also returns the revision from which to watch ZoneDocuments.
func ReadZones(ctx context.Context, docs ashlar.DocumentReader) ([]Zone, uint64, error) {
	list, revision, err := docs.Documents(ctx, ZoneDocuments)
	out := make([]Zone, len(list))
	for i, d := range list {
		if err := json.Unmarshal(d.Value, &out[i]); err != nil {
			return nil, 0, ashlar.E("read", ashlar.Corrupt, "configuration record "+d.Name, err)
		}
	}
	return out, revision, err
}

// PutZone adds a zone, or replaces the zone with the same name.
func PutZone(ctx context.Context, docs ashlar.DocumentStore, z Zone) error {
	all, _, err := ReadZones(ctx, docs)
	if err != nil {
		return err
	}
	if len(all) >= ZonesMax && !slices.ContainsFunc(all, func(o Zone) bool { return o.Name == z.Name }) {
		return ashlar.E("add zone", ashlar.TooBig, z.Name, errors.New("the cluster has reached the maximum number of DNS zones"))
	}
	return state.Change(ctx, docs, ZoneDocuments+z.Name, func(d *Zone) { *d = z })
}

// RemoveZone removes a zone. It fails with [ashlar.NotExist] if there is no such zone.
func RemoveZone(ctx context.Context, docs ashlar.DocumentStore, name string) error {
	return state.Remove(ctx, docs, "remove zone", ZoneDocuments, name)
}
