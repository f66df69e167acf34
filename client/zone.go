package client

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// The documents of the gateways' DNS:
//
//	zone/NAME     a Zone
//	load/GATEWAY  how busy its processors were in the last minute, in percent
const (
	ZoneDocuments = "zone/"
	loadPrefix    = "load/"
)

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
func ReadZones(ctx context.Context, docs DocumentReader) ([]Zone, uint64, error) {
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
func PutZone(ctx context.Context, docs Documents, z Zone) error {
	all, _, err := ReadZones(ctx, docs)
	if err != nil {
		return err
	}
	if len(all) >= ZonesMax && !slices.ContainsFunc(all, func(o Zone) bool { return o.Name == z.Name }) {
		return ashlar.E("add zone", ashlar.TooBig, z.Name, errors.New("there are as many as there may be"))
	}
	return changeDocument(ctx, docs, ZoneDocuments+z.Name, func(d *Zone) { *d = z })
}

// RemoveZone removes a zone. It fails with ashlar.NotExist.
func RemoveZone(ctx context.Context, docs Documents, name string) error {
	return removeNamed(ctx, docs, "remove zone", ZoneDocuments, name)
}

// SetGatewayLoad says how busy the processors of a gateway are, in percent.
func SetGatewayLoad(ctx context.Context, docs Documents, gateway string, percent int) error {
	return changeDocument(ctx, docs, loadPrefix+gateway, func(d *int) { *d = percent })
}

// GatewayLoads returns what SetGatewayLoad was told last, by gateway. They say it while there are zones.
func GatewayLoads(ctx context.Context, docs DocumentReader) (map[string]int, error) {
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
