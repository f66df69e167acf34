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

// ZoneDocuments starts the names of the documents zone/NAME, each of which holds a Zone.
const ZoneDocuments = "zone/"

// ZonesMax is how many zones there may be.
const ZonesMax = 256

// Zone is a name of the DNS that is delegated to the gateways, who answer with a floating address.
type Zone struct {
	Name string `json:"name"` // in lower case, without a dot at its end
	// Servers are the floating addresses at which it is answered.
	Servers []netip.Addr `json:"servers"`
	// Pool has the addresses that are answered with; "" stands for all.
	Pool   string     `json:"pool"`
	Policy ZonePolicy `json:"policy"`
	// TTL is for how many seconds an answer may be remembered.
	TTL uint32 `json:"ttl"`
}

// ZonePolicy says which address is answered with.
type ZonePolicy string

// The values of ZonePolicy.
const (
	ZoneConnections ZonePolicy = "connections" // one of the gateway with the fewest, for how busy it is
	ZoneRoundRobin  ZonePolicy = "round-robin" // each in turn
)

// ReadZones returns all zones by name, and the revision that they are of.
func ReadZones(ctx context.Context, docs ashlar.DocumentReader) ([]Zone, uint64, error) {
	list, revision, err := docs.Documents(ctx, ZoneDocuments)
	out := make([]Zone, len(list))
	for i, d := range list {
		if err := json.Unmarshal(d.Value, &out[i]); err != nil {
			return nil, 0, ashlar.E("read", ashlar.Corrupt, "document "+d.Name, err)
		}
	}
	return out, revision, err
}

// PutZone adds a zone, or replaces that of its name.
func PutZone(ctx context.Context, docs ashlar.DocumentStore, z Zone) error {
	all, _, err := ReadZones(ctx, docs)
	if err != nil {
		return err
	}
	if len(all) >= ZonesMax && !slices.ContainsFunc(all, func(o Zone) bool { return o.Name == z.Name }) {
		return ashlar.E("add zone", ashlar.TooBig, z.Name, errors.New("there are as many as there may be"))
	}
	return state.Change(ctx, docs, ZoneDocuments+z.Name, func(d *Zone) { *d = z })
}

// RemoveZone removes a zone. It fails with ashlar.NotExist.
func RemoveZone(ctx context.Context, docs ashlar.DocumentStore, name string) error {
	return state.Remove(ctx, docs, "remove zone", ZoneDocuments, name)
}
